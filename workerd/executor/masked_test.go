package executor

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

// No secret appears in the log, the outcome or an error, even if it is split across two writes.
func TestStandardMasksSecrets(t *testing.T) {
	task := Task{Secrets: map[string][]byte{"token": []byte("hunter2"), "other": []byte("hunter")}}
	broken := errors.New("broken: hunter2")
	for _, c := range []struct {
		outcome *pb.Outcome
		err     error
		want    string
	}{
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED, Output: "hunter2"}, nil, "Building on w1\na *** b\nhun\nJob succeeded\n"},
		{Failed("no hunter2 here"), nil, "Building on w1\na *** b\nhun\nJob failed: no *** here\n"},
		{nil, broken, "Building on w1\na *** b\nhun\nJob stopped by its worker: broken: ***\n"},
	} {
		e := Standard(executorFunc(func(_ context.Context, _ Task, out io.Writer) (*pb.Outcome, error) {
			for _, piece := range []string{"a hunt", "er2 b\n", "hun"} {
				if _, err := io.WriteString(out, piece); err != nil {
					return nil, err
				}
			}
			return c.outcome, c.err
		}), "w1")
		var log bytes.Buffer
		outcome, err := e.Run(t.Context(), task, &log)
		if log.String() != c.want {
			t.Errorf("log %q, want %q", log.String(), c.want)
		}
		if strings.Contains(outcome.String(), "hunter") {
			t.Errorf("outcome %v", outcome)
		}
		if !errors.Is(err, c.err) || (err != nil && strings.Contains(err.Error(), "hunter")) {
			t.Errorf("error %v", err)
		}
	}
}

// If masking makes a job's output too long, the job fails, as with any output that is too long. The
// output is never truncated.
func TestMaskedOutputThatIsTooLong(t *testing.T) {
	for size, kind := range map[int]pb.OutcomeKind{MaxOutput / 3: pb.OutcomeKind_OUTCOME_SUCCEEDED, MaxOutput/3 + 1: pb.OutcomeKind_OUTCOME_FAILED} {
		e := Standard(executorFunc(func(context.Context, Task, io.Writer) (*pb.Outcome, error) {
			return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED, Output: strings.Repeat("x", size)}, nil
		}), "w1")
		o, err := e.Run(t.Context(), Task{Secrets: map[string][]byte{"short": []byte("x")}}, io.Discard)
		refused := o.GetOutput() == "" && strings.Contains(o.GetMessage(), "longer than the limit of 1048576 bytes")
		if err != nil || o.Kind != kind || refused != (kind == pb.OutcomeKind_OUTCOME_FAILED) {
			t.Errorf("%d masked bytes: %v, %v", size, o, err)
		}
	}
}

// No part of a secret shows when the log is cut off, when weir inserts a line between two writes,
// or when a message is shortened.
func TestMaskedHidesPartialSecrets(t *testing.T) {
	const secret = "correct horse battery staple"
	task := Task{Secrets: map[string][]byte{"token": []byte(secret)}, LogLimit: 20, TimeLimit: time.Second}
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			pieces []string
			o      *pb.Outcome
			want   string
		}{
			"a log limit":  {[]string{"0123456789", secret, "x"}, succeeded, "0123456789***x\n"},
			"a time limit": {[]string{"correct horse", "wait", " battery staple"}, succeeded, "\nTime limit of 1s reached: stopping the job\n***\n"},
			"a kill":       {[]string{"correct horse"}, succeeded, "***\n"},
			"a message":    {nil, Failed("%s", strings.Repeat("x", verdict.MaxMessage-15)+secret), "***...\n"},
		} {
			e := Standard(executorFunc(func(ctx context.Context, _ Task, out io.Writer) (*pb.Outcome, error) {
				for _, piece := range c.pieces {
					if piece == "wait" {
						<-ctx.Done()
						synctest.Wait()
						continue
					}
					if _, err := io.WriteString(out, piece); err != nil {
						return nil, err
					}
				}
				return c.o, nil
			}), "w1")
			var log bytes.Buffer
			o, err := e.Run(t.Context(), task, &log)
			if err != nil || !strings.Contains(log.String(), c.want) ||
				strings.Contains(log.String()+o.String(), "corr") || strings.Contains(log.String(), "staple") {
				t.Errorf("%s: %v, %v, log %q, want %q", name, o, err, log.String(), c.want)
			}
		}
	})
}
