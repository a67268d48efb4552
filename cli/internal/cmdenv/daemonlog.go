package cmdenv

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/heapfloor"
	"github.com/weirbuild/weir/internal/sys/logqueue"
)

// OpenDaemonLog returns a logger for standard error. From now on, no write to Stderr waits for its
// reader, not even that of the command's last error. The process also outlives that reader.
func (e *Env) OpenDaemonLog(newLogger func(io.Writer) hclog.Logger) hclog.Logger {
	heapfloor.EndDelay() // only a short command gains from a late first collection
	// Go ends a process whose standard error is a broken pipe, unless it asks for the signal. Jobs would
	// inherit signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	e.Stderr = logqueue.New(e.Stderr, newLogger)
	return newLogger(e.Stderr)
}

// FlushDaemonLog waits briefly for the last lines of a daemon's log. Call it before the process
// exits or replaces itself.
func (e *Env) FlushDaemonLog() {
	if queue, ok := e.Stderr.(*logqueue.Queue); ok {
		queue.Flush()
	}
}
