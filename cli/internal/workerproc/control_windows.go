package workerproc

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/workerd"
)

// Windows has neither signals nor exec. A process therefore stays as the parent of a worker that is
// updated or is a service. It starts the worker again, and gives it orders through its input.
const (
	// childVariable is set for a worker that has such a parent.
	childVariable = "_WEIR_HAS_PARENT"
	// exitRestart asks the parent to start the worker again.
	exitRestart = 75
	// Orders, one byte each. The end of the input means that the parent is dead, and counts as orderStop.
	orderDrain, orderStop = 'd', 's'
)

// ObeySignals obeys the worker's parent, if it has one, until ctx ends. On Windows, its requests stand in for signals.
func ObeySignals(ctx context.Context, w *workerd.Worker, _ hclog.Logger) {
	if os.Getenv(childVariable) == "" {
		return
	}
	orders := make(chan byte, 1)
	go func() { // a read of the input cannot be interrupted: it ends with this process
		defer close(orders)
		for in := bufio.NewReader(os.Stdin); ; {
			order, err := in.ReadByte()
			if err != nil {
				return
			}
			orders <- order
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case order := <-orders:
			if order != orderDrain {
				w.Stop()
				return
			}
			w.Terminate()
		}
	}
}

// ExecSelf runs the program that is on disk now, and ends as it does.
func (p program) ExecSelf() error {
	code := exitRestart
	if os.Getenv(childVariable) == "" {
		defer cmdenv.NotifyInterrupts().Stop() // Ctrl-C reaches the child too, which knows what to do
		for code == exitRestart {
			var err error
			if code, err = p.runChild(nil, os.Stderr); err != nil {
				return fmt.Errorf("restart %s after an update: %w", p.path, err)
			}
		}
	}
	if code == 0 {
		return nil
	}
	return cmdenv.WithExitCode(code, cmdenv.MarkReported(fmt.Errorf("the worker exited with code %d", code)))
}

// runChild runs the program as a worker that obeys this process, and returns its exit code.
func (p program) runChild(orders <-chan byte, log io.Writer) (int, error) {
	child := exec.Command(p.path, p.args[1:]...)
	child.Env, child.Stdout, child.Stderr, child.WaitDelay = append(slices.Clone(p.env), childVariable+"=1"), log, log, time.Second
	input, err := child.StdinPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		return 0, err
	}
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	for {
		select {
		case order := <-orders:
			_, _ = input.Write([]byte{order}) // it may have just ended
		case err := <-ended:
			if child.ProcessState == nil {
				return 0, err
			}
			return child.ProcessState.ExitCode(), nil
		}
	}
}

// UsualStateDir is where a service keeps its state.
func UsualStateDir() string {
	return filepath.Join(cmp.Or(os.Getenv("ProgramData"), `C:\ProgramData`), "weir-worker")
}
