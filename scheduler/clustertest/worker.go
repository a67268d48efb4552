//go:build linux

package clustertest

import (
	"context"
	"path/filepath"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
)

// Worker is a real worker daemon that runs the fake Builds instead of programs.
type Worker struct {
	daemon *workerd.Worker
	ended  chan error
	err    error
	over   bool
}

// StartWorker starts a worker, which stops when the test ends. A worker that is restarted under the
// same name reuses its state directory.
func (c *Cluster) StartWorker(
	with capability.Capability,
	pool, name string,
	slots int,
	builds *Builds,
	more ...func(*workerd.Config),
) *Worker {
	c.t.Helper()
	cfg := workerd.Default()
	cfg.Connect = with.Reveal()
	cfg.Name = name
	cfg.Pool = pool
	cfg.Slots = slots
	cfg.StateDir = filepath.Join(c.dir, "worker-"+name)
	cfg.JobUser = "nobody" // the builds start no program
	for _, f := range more {
		f(&cfg)
	}
	c.must(cfg.Complete())
	daemon, err := workerd.Open(cfg, func(env workerd.Env) (map[string]executor.Executor, error) {
		env.ReportResources(builds.Resources)
		return map[string]executor.Executor{"command": builds, "obuilder": builds}, nil
	}, c.workerLog.Named(name))
	c.must(err)
	w := &Worker{daemon: daemon, ended: make(chan error, 1)}
	go func() { w.ended <- daemon.Run(context.Background()) }() // Stop waits for it
	c.t.Cleanup(func() { _ = w.Stop() })
	return w
}

// Stop kills the worker's builds and stops the worker. It returns the error from the worker's Run.
func (w *Worker) Stop() error {
	w.daemon.Stop()
	return w.Wait()
}

// Drain tells the worker to finish its running builds and then exit.
func (w *Worker) Drain() { w.daemon.Drain() }

// Wait returns when the worker has ended, with what its Run returned.
func (w *Worker) Wait() error {
	if !w.over {
		w.err = <-w.ended
		w.over = true
	}
	return w.err
}
