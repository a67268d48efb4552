package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

// Masked keeps the values of a job's secrets out of its log, its outcome and its
// errors.
func Masked(next Executor) Executor { return masked{next} }

type masked struct{ next Executor }

func (e masked) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	values := t.listMaskedValues()
	if len(values) == 0 {
		return e.next.Run(ctx, t, out)
	}
	if onExit := t.OnExit; onExit != nil {
		t.OnExit = func(o *pb.Outcome) { onExit(t.maskOutcome(o, values)) }
	}
	log := mask.New(out, values...)
	outcome, err := e.next.Run(ctx, t, log)
	if logErr := log.Flush(); logErr != nil {
		err = errors.Join(err, fmt.Errorf("write log: %w", logErr))
	}
	if outcome != nil {
		outcome = t.maskOutcome(outcome, values)
	}
	if err != nil {
		err = mask.Error(err, values...)
	}
	return outcome, err
}

func (t Task) maskOutcome(o *pb.Outcome, values [][]byte) *pb.Outcome {
	o = proto.CloneOf(o)
	o.Message = maskedMessage(o.Message, values)
	// Masking can make the output longer, so WithOutput checks its length again.
	return t.WithOutput(o, mask.String(o.Output, values...))
}

// maskedMessage masks secret values in a message. Failed may have cut the message in the middle of
// a secret, so a partial secret before the final ellipsis is masked too.
func maskedMessage(text string, values [][]byte) string {
	text = mask.String(text, values...)
	if begin, cut := strings.CutSuffix(text, verdict.Ellipsis); cut {
		return mask.String(begin, values...) + verdict.Ellipsis
	}
	return text
}
