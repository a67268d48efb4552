package workerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

const (
	// updateTimeout is how long an update command may take.
	updateTimeout = 5 * time.Minute
	// updateTail is how many bytes at the end of the update command's output are kept.
	updateTail = 2 << 10
)

// beginUpdate drains the worker, which then runs the update and restarts.
func (w *Worker) beginUpdate() {
	w.log.Info("the cluster requested an update", "command", w.cfg.UpdateCommand)
	w.shutdown.enterPhase(phaseDraining, byUpdate)
}

// Restart reports, once Run has returned, that the worker was told to update itself: the caller
// should start the program again with the same arguments. It is false if the worker was also told
// to stop by a signal, or exits by its own decision, as with --one-job.
func (w *Worker) Restart() bool {
	return w.shutdown.isCaused(byUpdate) && !w.shutdown.isCaused(byOperator|byRetirement)
}

// runUpdate runs the operator's update command. It stores an error for the next process,
// which reports it to the cluster. The worker restarts in any case: it is needed, even
// without the update.
func (w *Worker) runUpdate(ctx context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-w.shutdown.stopping:
			cancel(errors.New("the worker was told to stop"))
		case <-ctx.Done():
		}
	})
	update := w.cfg.Update
	if update == nil {
		update = func(ctx context.Context) error { return runUpdateCommand(ctx, w.cfg.UpdateCommand) }
	}
	failed := update(ctx)
	cancel(nil)
	watching.Wait()
	text := ""
	if failed != nil {
		text = failed.Error()
		w.log.Error("update failed: restarting the worker anyway", "error", failed)
	} else {
		w.log.Info("update command succeeded: restarting the worker")
	}
	if err := w.state.SetUpdateError(text); err != nil {
		w.log.Error("could not store the result of the update", "error", err)
	}
}

// runUpdateCommand returns an error of one line that ends with the last line of the
// command's output.
func runUpdateCommand(ctx context.Context, program string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, updateTimeout, fmt.Errorf("it took longer than %v", updateTimeout))
	defer cancel()
	out := tail.Writer{Limit: updateTail}
	cmd := exec.CommandContext(ctx, program)
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.WaitDelay = time.Second // do not wait long for children that hold the command's output open
	cmd.Env = os.Environ()      // the capability has already been removed from the environment
	err := oomscore.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	text := fmt.Sprintf("run %s: %v", program, err)
	if last := oneLine(out.LastLine()); last != "" {
		text += ": " + last
	}
	return errors.New(text)
}
