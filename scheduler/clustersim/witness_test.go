//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
)

// witnessPool has one worker, which always has room. That worker suffers the faults of the network,
// but none of its own.
const witnessPool = "witness"

// witness is the executor of that worker. Its builds only note that they have started.
type witness struct {
	access    capability.Capability
	submitted int
	started   sync.Map  // the argument of each build
	connected time.Time // when its last session began; belongs to the director
}

func (s *witness) Run(_ context.Context, task executor.Task, _ io.Writer) (*pb.Outcome, error) {
	s.started.Store(task.Spec.GetCommand().Argv[0], true)
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}, nil
}

func (l *clusterLevel) startWitness() {
	w := l.w
	proc := w.net.boot(l.addOutsider(witnessPool, workerUserTimeout))
	l.endpoints.Store(witnessPool, proc)
	c := workerd.Default()
	c.Connect, c.Name, c.Pool, c.Slots = l.witness.access.Reveal(), witnessPool, witnessPool, 2*stormsPerHistory
	c.StateDir, c.MetricsListen, c.MinFree = filepath.Join(w.dir, witnessPool), "", 0
	if os.Getuid() == 0 {
		c.JobUser = "nobody"
	}
	must(c.Complete())
	daemon, err := workerd.Open(c, func(workerd.Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": &l.witness}, nil
	}, newLogger(w.record, proc, func(message string, _ []any) {
		if message == "connected" {
			w.after(0, func() { l.witness.connected = time.Now() })
		}
	}))
	must(err)
	go func() { w.abort("worker-exits", "%s: %v", witnessPool, daemon.Run(context.Background())) }()
}

// demandService submits a job for the witness, and is served when its build has started.
func (l *clusterLevel) demandService([]*machine) (isServed func() bool) {
	l.witness.submitted++
	name := fmt.Sprint("witness-", l.witness.submitted)
	request := &pb.SubmitRequest{
		Pool: witnessPool, Key: &pb.RequestKey{Id: name, CreatedMs: time.Now().UnixMilli()},
		Spec: &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{name}}}},
	}
	go func() {
		reply, err := l.submitter.Submit(context.Background(), request)
		if err != nil {
			l.w.abort("submit-fails", "%s: %v", name, err)
		}
		l.w.note("%s is acknowledged as job %v", name, reply.Job)
	}()
	return func() bool {
		_, hasStarted := l.witness.started.Load(name)
		return hasStarted
	}
}
