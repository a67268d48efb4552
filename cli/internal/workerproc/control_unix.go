//go:build unix

package workerproc

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/workerd"
)

// ObeySignals handles the signals that are specific to a worker, until ctx ends: SIGUSR2 drains the
// worker, and SIGHUP reloads its capability.
func ObeySignals(ctx context.Context, w *workerd.Worker, log hclog.Logger) {
	var draining sync.WaitGroup
	defer draining.Wait()
	draining.Go(func() { onSignal(ctx, syscall.SIGUSR2, w.Drain) })
	onSignal(ctx, syscall.SIGHUP, func() {
		if err := w.Reload(); err != nil {
			log.Error("could not reload; the worker continues with its current capability", "error", err)
		}
	})
}

// onSignal calls act each time the signal arrives, until ctx ends.
func onSignal(ctx context.Context, s os.Signal, act func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, s)
	defer signal.Stop(signals)
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
			act()
		}
	}
}

// ExecSelf replaces this process with the program that is on disk now. Supervisors do not see
// the process end.
func (p program) ExecSelf() error {
	err := syscall.Exec(p.path, p.args, p.env)
	return fmt.Errorf("restart %s after an update: %w", p.path, err)
}

// UsualStateDir is where the system's service files put a worker's state.
func UsualStateDir() string {
	if runtime.GOOS == "linux" {
		return "/var/lib/weir-worker"
	}
	return "/var/db/weir-worker"
}

func (Service) Install(io.Writer) error                 { return errNoServices }
func (Service) Remove(context.Context, io.Writer) error { return errNoServices }
func (Service) Run() error                              { return errNoServices }

var errNoServices = cmdenv.UsageError("weir worker service is for Windows; for systemd, launchd and rc, see examples/ in weir's source")
