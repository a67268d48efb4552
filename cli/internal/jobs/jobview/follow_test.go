package jobview

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// Following a job prints each status once. The countdown of a back-off prints nothing, a reason
// that is not known yet is left out, and an outcome is not repeated.
func TestFollowPrintsEachStatusOnce(t *testing.T) {
	var out bytes.Buffer
	p := &ProgressPrinter{Env: &cmdenv.Env{Stderr: &out}, Reported: map[string]bool{}}
	queued, resting := pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF
	ended := []*pb.Attempt{{Number: 1, Worker: "w1", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, Message: "worker restarted"}}}
	for _, ev := range []*pb.JobEvent{
		{Job: &pb.Job{Id: 7, State: queued}},
		{Job: &pb.Job{Id: 7, State: queued}, Ahead: 2, Why: "all slots are taken"},
		{Job: &pb.Job{Id: 7, State: resting, Attempts: ended}},
		{Job: &pb.Job{Id: 7, State: resting, Attempts: ended}, Why: "attempt 2 of 3 may start in 1s; attempt 1 on worker w1 ended: worker restarted"},
		{Job: &pb.Job{Id: 7, State: resting, Attempts: ended}, Why: "attempt 2 of 3 may start in 200ms"},
	} {
		testenv.Must(t, p.Event(ev))
	}
	want := "weir: job 7 is waiting\nweir: job 7 is waiting: all slots are taken\n" +
		"weir: attempt 1 on w1 ended: worker restarted\nweir: job 7 is waiting\nweir: job 7 is waiting: attempt 2 of 3 may start in 1s\n"
	if out.String() != want {
		t.Errorf("it tells\n%swant\n%s", out.String(), want)
	}
}

// If the cluster is unreachable, the message must not say that a job keeps running when it is set
// to be cancelled on disconnect: losing the connection cancels that job.
func TestFollowDescribesUnreachableJob(t *testing.T) {
	nowhere, err := capability.New(capability.NewToken(), []string{"127.0.0.1:1"}, []mtls.Pin{{}})
	testenv.Must(t, err)
	cl, err := client.New(nowhere, client.Options{RetryFor: 50 * time.Millisecond})
	testenv.Must(t, err)
	defer cl.Close()
	for disconnect, want := range map[bool]string{
		false: "weir: job 7 keeps running; `weir logs -f 7` follows it again\n",
		true:  "weir: job 7 should be cancelled now; check with `weir job show 7`\n",
	} {
		var out bytes.Buffer
		interrupts := cmdenv.NotifyInterrupts()
		_, err := Follow(t.Context(), (&cmdenv.Env{Stderr: &out}), cl, 7, disconnect, interrupts, nil)
		interrupts.Stop()
		if cmdenv.ExitCode(err) != cmdenv.ExitUnreachable || !strings.Contains(out.String(), want) {
			t.Errorf("it says %q, then %v; want %q", out.String(), err, want)
		}
	}
}
