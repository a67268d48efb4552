package outage

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

// AnswerTimeout is how long a program may take for something that it normally does at once.
const AnswerTimeout = time.Minute

// CallWithin runs call, typically a short program, with a context that ends after limit (0: AnswerTimeout).
// If that happens, it returns an *Error that names the service, whatever call returns.
func CallWithin(ctx context.Context, service string, limit time.Duration, call func(context.Context) error) error {
	limit = cmp.Or(limit, AnswerTimeout)
	late := &Error{Service: service, Err: fmt.Errorf("no answer within %v (check whether it hangs, and restart or repair it)", limit)}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, late)
	defer cancel()
	err := call(ctx)
	if context.Cause(ctx) == error(late) {
		return late
	}
	return err
}

// RunWithin is CallWithin for a program without a supervisor. cmd comes from exec.Command.
func RunWithin(ctx context.Context, limit time.Duration, cmd *exec.Cmd) error {
	return CallWithin(ctx, filepath.Base(cmd.Path), limit, func(ctx context.Context) error {
		cmd.WaitDelay = 5 * time.Second // do not wait long for children that hold the program's output open
		if err := oomscore.Start(cmd); err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })() // the process may just have ended
		return cmd.Wait()
	})
}
