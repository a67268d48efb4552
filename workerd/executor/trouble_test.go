package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

type endsWith struct {
	outcome *pb.Outcome
	err     error
}

func (e endsWith) Run(context.Context, Task, io.Writer) (*pb.Outcome, error) { return e.outcome, e.err }

func TestTroubleOfTheMachineIsRecorded(t *testing.T) {
	timedOut := endsWith{outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT}}
	shutDown := endsWith{err: fmt.Errorf("run: %w", &supervise.ShutdownError{})}
	terminated := endsWith{outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 143}}
	for name, c := range map[string]struct {
		end        endsWith
		hasStarted bool
		kind       pb.OutcomeKind // unspecified: an error
		fault      pb.MachineFault
	}{
		"time limit in the fetch":    {timedOut, false, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.MachineFault_MACHINE_FAULT_SLOW_START},
		"time limit in the command":  {timedOut, true, pb.OutcomeKind_OUTCOME_TIMED_OUT, 0},
		"shutdown in the fetch":      {shutDown, false, 0, 0},
		"shutdown, with exit code 0": {shutDown, true, pb.OutcomeKind_OUTCOME_FAILED, pb.MachineFault_MACHINE_FAULT_SHUTDOWN},
		"exit code 143":              {terminated, true, pb.OutcomeKind_OUTCOME_FAILED, 0},
	} {
		task := Task{Progress: new(Progress)}
		if !c.hasStarted {
			task.Progress.ReportPreparing()
		}
		o, err := judged{c.end}.Run(t.Context(), task, io.Discard)
		if o.GetKind() != c.kind || o.GetMachineFault() != c.fault || (err != nil) != (c.kind == 0) {
			t.Errorf("%s: %v, %v", name, o, err)
		}
	}
}

func TestFailureDuringShutdownIsTheMachinesFault(t *testing.T) {
	for kind, want := range map[pb.OutcomeKind]pb.MachineFault{
		pb.OutcomeKind_OUTCOME_FAILED:    pb.MachineFault_MACHINE_FAULT_SHUTDOWN,
		pb.OutcomeKind_OUTCOME_TIMED_OUT: pb.MachineFault_MACHINE_FAULT_SHUTDOWN,
		pb.OutcomeKind_OUTCOME_SUCCEEDED: 0,
		pb.OutcomeKind_OUTCOME_CANCELLED: 0,
	} {
		task := Task{Progress: new(Progress), IsMachineStopping: func() bool { return true }}
		o, err := judged{endsWith{outcome: &pb.Outcome{Kind: kind}}}.Run(t.Context(), task, io.Discard)
		if err != nil || o.Kind != kind || o.MachineFault != want {
			t.Errorf("%v became %v, %v", kind, o, err)
		}
	}
}

func TestTimeLimitInWaitNamesServersWords(t *testing.T) {
	const secret = "open-sesame"
	away := &outage.Error{Service: "git server", Err: errors.New("come back later, " + secret)}
	words := "; the last failed request: git server is unavailable: come back later, " + mask.String(secret, []byte(secret))
	// failOnce waits for a server that fails the first try.
	failOnce := func(subject string, second func(context.Context) error) func(context.Context) {
		return func(ctx context.Context) {
			tries := 0
			_ = outage.Waiter{Subject: subject}.Do(ctx, io.Discard, func(ctx context.Context) error {
				tries++
				if tries == 1 {
					return away
				}
				return second(ctx)
			})
		}
	}
	hang := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	askedToWait := func(ctx context.Context) {
		outage.Pause{Service: "registry", Until: time.Now().Add(time.Hour)}.Sleep(ctx)
	}
	for name, c := range map[string]struct {
		wait func(context.Context)
		want string
	}{
		"in a pause":          {failOnce("app", func(context.Context) error { return away }), words},
		"in a request":        {failOnce("app", hang), words},
		"in a repeated build": {failOnce("", hang), ""},
		"after the wait":      {failOnce("app", func(context.Context) error { return nil }), ""},
		"after a 429":         {askedToWait, "; the last failed request: registry is unavailable: it answered that it gets too many requests (429)"},
	} {
		synctest.Test(t, func(t *testing.T) {
			run := executorFunc(func(ctx context.Context, _ Task, _ io.Writer) (*pb.Outcome, error) {
				c.wait(ctx)
				<-ctx.Done()
				return Ended(ctx)
			})
			task := Task{Progress: new(Progress), TimeLimit: time.Minute, Secrets: map[string][]byte{"token": []byte(secret)}}
			task.Progress.ReportPreparing()
			ctx := outage.WithWatch(t.Context(), &outage.Watch{OnWait: func(string, bool) {}, OnMovable: func() {}})
			var log strings.Builder
			_, err := Standard(run, "w").Run(ctx, task, &log)
			if want := "before the command had started" + c.want + "\n"; err != nil || !strings.HasSuffix(log.String(), want) {
				t.Errorf("%s: %v; the log does not end with %q:\n%s", name, err, want, &log)
			}
		})
	}
}
