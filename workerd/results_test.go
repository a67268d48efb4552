//go:build linux

package workerd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/offers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
	"github.com/weirbuild/weir/workerd/internal/journal"
	"github.com/weirbuild/weir/workerd/testsupport/jobdirtest"
)

var updateResults = flag.Bool("update-results", false, "rewrite the results in testdata/results.txt")

// TestResults runs each row of testdata/results.txt through a worker, and compares what becomes of the attempt.
func TestResults(t *testing.T) {
	t.Parallel()
	const path = "testdata/results.txt"
	want, err := os.ReadFile(path)
	testenv.Must(t, err)
	r := newResultRig(t)
	var got strings.Builder
	for line := range strings.Lines(string(want)) {
		if strings.HasPrefix(line, " ") {
			continue
		}
		got.WriteString(line)
		if line == "\n" || strings.HasPrefix(line, "#") {
			continue
		}
		results := r.runRow(line)
		got.WriteString(results)
		if !*updateResults && !strings.Contains(string(want), "\n"+line+results) {
			t.Errorf("other results for %s%s", line, results)
		}
	}
	if *updateResults {
		testenv.Must(t, os.WriteFile(path, []byte(got.String()), 0o644))
	} else if got.String() != string(want) {
		t.Errorf("%s differs; -update-results rewrites it", path)
	}
}

// resultRig is a worker without a session, whose only executor is a standIn.
type resultRig struct {
	*fixture
	area  *jobdirtest.Area
	lease uint64
	row   *standIn // the row that runs now
}

func newResultRig(t *testing.T) *resultRig {
	r := &resultRig{fixture: newFixture(t)}
	cfg := r.config()
	cfg.syncJournal = func(*os.File) error { return nil }
	var err error
	r.worker, err = Open(cfg, scripted(nil), hclog.NewNullLogger())
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, r.worker.close()) })
	r.worker.files, err = jobfiles.Open(jobfiles.Config{
		Dir:     filepath.Join(r.dir, "files"),
		Connect: func(time.Duration) (transfer.Cluster, error) { return r.row, nil },
	})
	testenv.Must(t, err)
	r.area, err = jobdirtest.Open(cfg.WorkDir)
	testenv.Must(t, err)
	return r
}

// runRow runs one attempt, and returns the indented lines that describe its results.
func (r *resultRig) runRow(line string) string {
	w := r.worker
	r.lease++
	s := newStandIn(r, line)
	r.row = s
	w.executors["command"] = executor.Standard(s, "w")
	w.pruner = &diskspace.Pruner{Log: w.log} // A pruner makes room only once an hour.

	grant := s.buildGrant()
	ticket, _ := w.journal.Begin(journal.Lease{Number: grant.Lease, Job: grant.Job, Attempt: grant.Attempt})
	s.attempt = newAttempt(grant)
	s.attempt.waits = w.newWaitWatch(grant)
	task, exec, err := host{w}.prepareTask(s.attempt)
	testenv.Must(r.t, err)
	s.completeTask(&task)
	testenv.Must(r.t, w.admitAttempt(s.attempt))
	w.runAttempt(s.attempt, ticket, task, exec, s.refuseGrant())

	var results strings.Builder
	report := w.journal.Result(r.lease)
	fmt.Fprintf(&results, "    report   %s\n", formatOutcome(report))
	fmt.Fprintf(&results, "    log      %s\n", r.readLastLine())
	if s.healthChecks > 0 {
		fmt.Fprintf(&results, "    health   checked %d×\n", s.healthChecks)
	}
	if s.afterRestart != nil && !proto.Equal(s.afterRestart, withoutMeasurements(report)) {
		fmt.Fprintf(&results, "    restart  %s\n", formatOutcome(s.afterRestart))
	}
	r.describeOffer(&results, report)
	w.settleLease(r.lease)
	w.removeOfferFiles(r.lease)
	return strings.ReplaceAll(results.String(), fmt.Sprint("lease ", r.lease), "lease N")
}

// describeOffer delivers the attempt's offer twice: the cluster takes it, and then refuses it.
func (r *resultRig) describeOffer(results io.Writer, report *pb.Outcome) {
	w := r.worker
	held, ok := w.offers.byLease[r.lease]
	if !ok {
		return
	}
	if !held.isOffered {
		fmt.Fprintln(results, "    offer    only after a restart")
	}
	for _, answer := range []string{"taken", "refused"} {
		r.row.lateAnswer = answer
		w.deliverOffer(r.t.Context(), held)
		if !proto.Equal(held.result, report) {
			fmt.Fprintf(results, "    %-8s %s\n", answer, formatOutcome(held.result))
		}
	}
}

func (r *resultRig) readLastLine() string {
	log, _ := r.worker.spool.Get(r.lease)
	text, err := io.ReadAll(io.NewSectionReader(log, 0, log.Size()))
	testenv.Must(r.t, err)
	own, _, _ := strings.Cut(string(text), "\n"+logtext.JobOutput) // long output follows the last line
	lines := strings.Split(strings.TrimSpace(own), "\n")
	return lines[len(lines)-1]
}

func withoutMeasurements(o *pb.Outcome) *pb.Outcome {
	if o == nil {
		return nil
	}
	o = proto.CloneOf(o)
	o.Phases = nil
	o.Usage = nil
	return o
}

func formatOutcome(o *pb.Outcome) string {
	if o == nil {
		return "none"
	}
	parts := []string{strings.TrimPrefix(o.Kind.String(), "OUTCOME_")}
	add := func(isSet bool, format string, args ...any) {
		if isSet {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(o.Command != 0, "command %s", strings.TrimPrefix(o.Command.String(), "COMMAND_STATE_"))
	add(o.MachineFault != 0, "fault %s", strings.TrimPrefix(o.MachineFault.String(), "MACHINE_FAULT_"))
	add(o.MemoryKill != 0, "memory %s", strings.TrimPrefix(o.MemoryKill.String(), "MEMORY_KILL_"))
	add(o.ExitCode != 0, "code %d", o.ExitCode)
	add(o.Signal != "", "%s", o.Signal)
	add(o.Output != "" && len(o.Output) <= longoutput.MaxInlineBytes, "output in the log")
	add(len(o.Output) > longoutput.MaxInlineBytes, "too much output")
	add(o.GetArtifactsBundle() != "", "bundle")
	add(o.ArtifactsBundle != nil && o.GetArtifactsBundle() == "", "empty bundle")
	add(o.ServerWait != nil, "server wait")
	add(o.LackedGitObject, "lacked a git object")
	text := strings.Join(parts, ", ")
	if o.Message != "" {
		text += ": " + o.Message
	}
	return text
}

func TestFailedDeliveryNamesItsCause(t *testing.T) {
	away := &outage.Error{Service: "the store", Err: errors.New("no answer")}
	const hasSucceeded = pb.CommandState_COMMAND_STATE_SUCCEEDED
	for _, c := range []struct {
		announced *pb.Outcome
		want      pb.OutcomeKind
	}{
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, Message: "worker restarted", Command: hasSucceeded}, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED},
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED, ArtifactsBundle: new("b1")}, pb.OutcomeKind_OUTCOME_EVICTED},
	} {
		o := judgeDelivery(&offers.Offer{}, c.announced, "", away)
		hasBothCauses := strings.HasPrefix(o.Message, c.announced.Message) && strings.HasSuffix(o.Message, away.Error())
		if o.Kind != c.want || o.Command != hasSucceeded || o.ArtifactsBundle != nil || !hasBothCauses {
			t.Errorf("%v becomes %v", c.announced, o)
		}
	}
}
