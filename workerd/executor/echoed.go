package executor

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

// Echoed copies the output of a command that has a console into the log. Unless the job trusts the
// nodes with its secrets, the console's output is masked too.
func Echoed(next Executor) Executor { return echoed{next} }

type echoed struct{ next Executor }

// Run copies the output of a job with a console to its log too. Secrets are always masked in the log. The
// console gets them masked as well, unless the job takes input.
func (e echoed) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	if t.Console == nil {
		return e.next.Run(ctx, t, out)
	}
	user := *t.Console
	log := &batchedWriter{to: out}
	secrets := t.listMaskedValues()
	defer user.reportStopAfter(ctx)()
	// Mask stdout and stderr separately. Once they are merged in the log, output of one stream
	// could split a secret in the other, and the secret would go unnoticed.
	var masks []*mask.Writer
	addMask := func(to io.Writer) io.Writer {
		if len(secrets) == 0 {
			return to
		}
		masks = append(masks, mask.New(to, secrets...))
		return masks[len(masks)-1]
	}
	echo := func(to io.Writer) io.Writer {
		if jobkind.TakesInput(t.Spec) {
			return io.MultiWriter(addMask(log), to)
		}
		return addMask(io.MultiWriter(log, to))
	}
	echoing := user
	echoing.Stdout = echo(user.Stdout)
	if user.Stderr != nil {
		echoing.Stderr = echo(user.Stderr)
	}
	echoing.Notice = func(line string) { user.ShowNotice(mask.String(line, secrets...)) }
	t.Console = &echoing
	kill, stopWaiting := user.killWhenHurried(ctx, t.Kill)
	defer stopWaiting()
	t.Kill = kill

	outcome, err := e.next.Run(ctx, t, log)
	var flushErr error
	for _, m := range masks {
		flushErr = errors.Join(flushErr, m.Flush())
	}
	if flushErr = errors.Join(flushErr, log.Flush()); flushErr != nil {
		err = errors.Join(err, fmt.Errorf("write log: %w", flushErr))
	}
	return outcome, err
}
