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

// Windows has neither signals nor exec. So a worker that has been updated, or that runs as a
// service, is the child of another weir process. That parent restarts the worker, and sends it
// orders on its standard input.
const (
	// childVariable is set in the environment of a worker that has a weir process as its parent.
	childVariable = "_WEIR_HAS_PARENT"
	// exitRestart asks the parent to start the worker again.
	exitRestart = 75
	// The orders that the parent sends, one byte each. The end of the input means that the parent
	// has died, and counts as orderStop.
	orderDrain, orderStop = 'd', 's'
)

// ObeySignals carries out the orders from the worker's parent process, if it has one, until ctx
// ends. On Windows, these orders take the place of signals.
func ObeySignals(ctx context.Context, w *workerd.Worker, _ hclog.Logger) {
	if os.Getenv(childVariable) == "" {
		return
	}
	orders := make(chan byte, 1)
	go func() { // This goroutine ends only with the process, because a read of standard input cannot be interrupted.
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

// ExecSelf runs the program that is now on disk as a child, and returns the child's exit code as an
// error. If this worker already has a weir parent, it asks that parent for the restart instead.
func (p program) ExecSelf() error {
	code := exitRestart
	if os.Getenv(childVariable) == "" {
		defer cmdenv.NotifyInterrupts().Stop() // ignore Ctrl-C here: the child receives it too, and handles it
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
	child.Env = append(slices.Clone(p.env), childVariable+"=1")
	child.Stdout = log
	child.Stderr = log
	child.WaitDelay = time.Second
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
			_, _ = input.Write([]byte{order}) // fails if the child has just exited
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
