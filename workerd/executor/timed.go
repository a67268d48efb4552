package executor

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
)

// Timed stops an attempt when its time limit is over. The log gets a line at
// that moment and a list of the processes, and the outcome is
// TIMED_OUT unless the build had already ended.
func Timed(next Executor) Executor { return timed{next} }

type timed struct{ next Executor }

// Run ends the job's context at its time limit. The log then gets a line that says so, and a list of the job's
// processes.
func (e timed) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	if t.TimeLimit <= 0 {
		return e.next.Run(ctx, t, out)
	}
	limit := &TimeLimitError{Limit: t.TimeLimit}
	ctx, cancel := context.WithTimeoutCause(ctx, t.TimeLimit, limit)
	defer cancel()

	log := &sharedWriter{to: out}
	// Ignore the error. If the log cannot be written, the attempt fails at its next write.
	announce := sync.OnceFunc(func() { _, _ = fmt.Fprintf(log, "\n"+logtext.TimeLimit+"%s reached: stopping the job\n", t.TimeLimit) })
	announced := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(announced)
		if context.Cause(ctx) == limit {
			announce()
		}
	})
	processes := &processLog{to: log, secrets: t.listMaskedValues(), announce: announce}
	defer processes.awaitLateLists()
	observed := proclist.WithObserver(ctx, func(list func() []proclist.Process) {
		if context.Cause(ctx) == limit {
			processes.writeList(list)
		}
	})
	stopClock := sync.OnceFunc(func() {
		if !stop() {
			<-announced
		}
	})
	defer stopClock()
	if collect := t.collect; collect != nil {
		t.collect = func(from jobtree.Tree) {
			stopClock() // Stop watching the time limit: the build has ended, and the limit does not apply to collect.
			collect(from)
		}
	}
	return e.next.Run(observed, t, log)
}

// sharedWriter serializes the build's output and the worker's own lines into one log.
type sharedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *sharedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}
