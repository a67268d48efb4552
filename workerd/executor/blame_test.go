package executor

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

func TestWhoseFaultAFailureIs(t *testing.T) {
	broken := errors.New("the health command fails")
	failed := Failed("the program exited with code 1")
	byMachine := &pb.Outcome{Kind: failed.Kind, MemoryKill: pb.MemoryKill_MEMORY_KILL_MACHINE}
	atLimit := &pb.Outcome{Kind: failed.Kind, MemoryKill: pb.MemoryKill_MEMORY_KILL_OWN_LIMIT}
	attached, inWorkspace := &pb.JobSpec{Streams: true}, &pb.JobSpec{Workspace: &pb.Workspace{}}
	for name, c := range map[string]struct {
		outcome   *pb.Outcome
		task      Task
		check     error
		want      pb.MachineFault // of the error
		isChecked bool
	}{
		"success":                {outcome: succeeded, check: broken},
		"real error":             {outcome: failed, task: Task{MemoryReserved: true}, isChecked: true},
		"broken worker":          {outcome: failed, check: broken, want: pb.MachineFault_MACHINE_FAULT_HEALTH_CHECK, isChecked: true},
		"exec on broken worker":  {outcome: failed, task: Task{Spec: attached}, check: broken, isChecked: true},
		"workspace likewise":     {outcome: failed, task: Task{Spec: inWorkspace}, check: broken, isChecked: true},
		"own limit":              {outcome: atLimit, task: Task{MemoryReserved: true}, check: broken},
		"machine":                {outcome: byMachine, isChecked: true},
		"machine, reserved":      {outcome: byMachine, task: Task{MemoryReserved: true}, want: pb.MachineFault_MACHINE_FAULT_LACK_OF_MEMORY},
		"machine, reserved exec": {outcome: byMachine, task: Task{MemoryReserved: true, Spec: attached}},
	} {
		isChecked := false
		c.task.MayRepeat = true
		c.task.CheckWorker = func(ctx context.Context) error {
			isChecked = true
			if waits := ctx.Err() == nil; waits == c.task.isCommand() {
				t.Errorf("%s: whether the result waits for the check: %v", name, waits)
			}
			return c.check
		}
		o, err := judged{Refuse(c.outcome)}.Run(t.Context(), c.task, io.Discard)
		var fault pb.MachineFault
		if blamed, ok := errors.AsType[*verdict.FaultError](err); ok {
			fault = blamed.Fault
		}
		if fault != c.want || (err != nil) != (fault != 0) || (err == nil && o.Kind != c.outcome.Kind) || isChecked != c.isChecked {
			t.Errorf("%s: %v, %v; checked: %v", name, o, err, isChecked)
		}
	}
}

func TestNoCauseRepeatsAJobThatIsNotRepeatable(t *testing.T) {
	t.Parallel()
	failed := Failed("the program exited with code 1")
	byMachine := &pb.Outcome{Kind: failed.Kind, MemoryKill: pb.MemoryKill_MEMORY_KILL_MACHINE}
	for name, task := range map[string]Task{
		"a concurrency key": {MayRepeat: true, Spec: &pb.JobSpec{Concurrency: &pb.Concurrency{Key: "deploy"}}},
		"--allow-shell":     {MayRepeat: true, Spec: &pb.JobSpec{AllowShell: true}},
		"a kept directory":  {MayRepeat: true, Spec: &pb.JobSpec{Reopens: 7}},
		"the last attempt":  {},
	} {
		task.MemoryReserved = true
		task.CheckWorker = func(context.Context) error { return errors.New("the health command fails") }
		if o, err := (judged{Refuse(byMachine)}).Run(t.Context(), task, io.Discard); err != nil || o.Kind != failed.Kind ||
			o.MachineFault != pb.MachineFault_MACHINE_FAULT_LACK_OF_MEMORY {
			t.Errorf("%s, killed for memory: %v, %v", name, o, err)
		}
		var log strings.Builder
		o, err := judged{Refuse(failed)}.Run(t.Context(), task, &log)
		if strings.Contains(log.String(), notRepeatedLine) != (name == "a concurrency key") {
			t.Errorf("%s: the log is %q", name, &log)
		}
		if err != nil || o.Kind != failed.Kind || o.Message != "the program exited with code 1; the health command fails" {
			t.Errorf("%s, on a broken worker: %v, %v", name, o, err)
		}
	}
}
