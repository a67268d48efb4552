package fsm_test

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

var (
	// The reports of a worker that could not store its artifacts.
	undeliveredSuccess = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Command: pb.CommandState_COMMAND_STATE_SUCCEEDED, Message: "fenced"}
	undeliveredFailure = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Command: pb.CommandState_COMMAND_STATE_FAILED, ExitCode: 3}
	plainSuccess       = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}
)

func withKey(c *pb.SubmitJob) {
	c.Concurrency, c.LeashMs = &pb.Concurrency{Key: "deploy", Most: 1}, 15_000
}

func withAtMostOnce(c *pb.SubmitJob) { c.AtMostOnce = true }

// offerState has one job, which has started on worker w.
type offerState struct {
	*bundleState
	fsm.Result
}

func newOfferState(t *testing.T, level uint32, change ...func(*pb.SubmitJob)) *offerState {
	s := newBundleState(t, nil)
	s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
	return &offerState{s, s.startJob("ci", change...)}
}

func (s *offerState) currentJob() *fsm.Job {
	j, err := s.State.Job(s.Result.Job)
	testenv.Must(s.t, err)
	return j
}

func (s *offerState) reportCommand(o *pb.Outcome, facts *pb.FinishFacts) *pb.Command {
	facts.StoresFiles = true
	return &pb.Command{Op: &pb.Command_FinishAttempt{FinishAttempt: &pb.FinishAttempt{Lease: uint64(s.Lease), Holder: s.holder, Outcome: o, Facts: facts}}}
}

func (s *offerState) offerArtifacts(o *pb.Outcome) fsm.Result {
	s.t.Helper()
	return s.mustApply(s.reportCommand(o, &pb.FinishFacts{OffersArtifacts: true}))
}

func (s *offerState) loseLease(why pb.OutcomeKind) {
	s.mustApply(fsmtest.Expire(s.Lease, why, "silent"))
}

// leaseEnds are the states in which an offer can find its lease.
var leaseEnds = map[string]func(*offerState){
	"running": func(*offerState) {},
	"lost":    func(s *offerState) { s.loseLease(pb.OutcomeKind_OUTCOME_WORKER_LOST) },
	"evicted": func(s *offerState) { s.loseLease(pb.OutcomeKind_OUTCOME_EVICTED) },
	"lost and queued again": func(s *offerState) {
		s.loseLease(pb.OutcomeKind_OUTCOME_WORKER_LOST)
		s.passTime(minuteMs)
	},
}

var jobTerms = map[string]func(*pb.SubmitJob){
	"plain": func(*pb.SubmitJob) {}, "key": withKey, "at most once": withAtMostOnce,
	"wait limit": func(c *pb.SubmitJob) { c.WaitLimitMs = 10 * minuteMs },
}

func TestOfferedArtifactsBecomeTheJobs(t *testing.T) {
	for end, endLease := range leaseEnds {
		for terms, change := range jobTerms {
			t.Run(end+"/"+terms, func(t *testing.T) {
				s := newOfferState(t, fsm.LateArtifactsLevel, change)
				endLease(s)
				if first, again := s.offerArtifacts(undeliveredSuccess), s.offerArtifacts(undeliveredSuccess); !first.AwaitsArtifacts || !again.AwaitsArtifacts || !again.Repeat {
					t.Fatalf("the offer gets %+v, and then %+v", first, again)
				}
				id := s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10)).ID

				// Neither time, nor the end of the key's hold, nor a snapshot ends the wait.
				s.passTime(dayMs)
				s.mustApply(&pb.Command{Op: &pb.Command_FreePermit{FreePermit: &pb.FreePermit{Lease: uint64(s.Lease)}}})
				restored := fsm.New()
				testenv.Must(t, restored.Restore(bytes.NewReader(snapshot(t, s.State))))
				s.State = restored
				s.wantRefusal(fsmtest.Grant(s.Result.Job, "w"), fsm.Refused, "is not queued")

				s.mustApply(fsmtest.CommitBundle(id, s.holder))
				s.mustApply(s.reportCommand(plainSuccess, &pb.FinishFacts{NamesArtifacts: true}))
				if j := s.currentJob(); j.Outcome.GetKind() != plainSuccess.Kind || j.Artifacts().GetBundle() != id || j.Failures != 0 {
					t.Errorf("the job is %+v", j)
				}
				if late := s.offerArtifacts(undeliveredSuccess); late.AwaitsArtifacts || !late.Repeat {
					t.Errorf("a delayed offer gets %+v", late)
				}
			})
		}
	}
}

// A wait that ends without the artifacts leaves the job as a report without an offer would have.
func TestOfferThatIsGivenUpCountsAsPlainReport(t *testing.T) {
	describe := func(j *fsm.Job) string {
		return fmt.Sprint(j.Waiting(), j.AwaitsResult(), j.Failures, j.Outcome, j.Last().Outcome)
	}
	for end, endLease := range leaseEnds {
		for terms, change := range jobTerms {
			for _, report := range []*pb.Outcome{undeliveredSuccess, undeliveredFailure} {
				for _, isCancelled := range []bool{false, true} {
					old, s := newOfferState(t, fsm.LateArtifactsLevel-1, change), newOfferState(t, fsm.LateArtifactsLevel, change)
					endLease(old)
					endLease(s)
					if old.offerArtifacts(proto.CloneOf(report)).AwaitsArtifacts {
						t.Fatal("a job waits below the feature level")
					}
					s.offerArtifacts(report)
					s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10))
					s.passTime(dayMs)
					if isCancelled {
						old.Apply(fsmtest.Cancel(old.Result.Job, "enough"))
						s.mustApply(fsmtest.Cancel(s.Result.Job, "enough"))
					} else {
						s.mustApply(fsmtest.EndArtifactWait(s.Lease))
					}
					s.passTime(1)
					if got, want := describe(s.currentJob()), describe(old.currentJob()); got != want {
						t.Errorf("%s, %s, cancelled %v: got %s, want %s", end, terms, isCancelled, got, want)
					}
					s.wantBundles()
					s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10), fsm.Fenced, "has already ended")
					if !s.mustApply(fsmtest.EndArtifactWait(s.Lease)).Repeat {
						t.Error("the wait ends twice")
					}
				}
			}
		}
	}
}

func TestOfferIsIgnoredUnlessAResultWouldCount(t *testing.T) {
	for name, prepare := range map[string]func(*offerState){
		"another attempt": func(s *offerState) {
			s.loseLease(pb.OutcomeKind_OUTCOME_EVICTED)
			s.mustApply(fsmtest.Grant(s.Result.Job, "w"))
		},
		"cancelled while it runs": func(s *offerState) { s.mustApply(fsmtest.Cancel(s.Result.Job, "")) },
		"finished": func(s *offerState) {
			s.loseLease(pb.OutcomeKind_OUTCOME_EVICTED)
			s.mustApply(fsmtest.Cancel(s.Result.Job, ""))
		},
		"revoked": func(s *offerState) { s.loseLease(pb.OutcomeKind_OUTCOME_WORKER_REVOKED) },
		"restored": func(s *offerState) {
			s.loseLease(pb.OutcomeKind_OUTCOME_EVICTED)
			s.mustApply(&pb.Command{Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOfferState(t, fsm.LateArtifactsLevel)
			prepare(s)
			if r := s.Apply(s.reportCommand(undeliveredSuccess, &pb.FinishFacts{OffersArtifacts: true})); r.AwaitsArtifacts || s.currentJob().AwaitsArtifacts() {
				t.Errorf("the offer gets %+v", r)
			}
			s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10), fsm.Fenced, "has already ended")
		})
	}
}

func TestOfferOfStoredArtifactsIsTheResultWhileTheLeaseLasts(t *testing.T) {
	for end, endLease := range leaseEnds {
		s := newOfferState(t, fsm.LateArtifactsLevel)
		id := s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10)
		endLease(s)
		r := s.mustApply(s.reportCommand(plainSuccess, &pb.FinishFacts{OffersArtifacts: true, NamesArtifacts: true}))
		if isRunning := end == "running"; r.AwaitsArtifacts == isRunning || (s.currentJob().Artifacts().GetBundle() == id) != isRunning {
			t.Errorf("%s: the report gets %+v, and the job is %+v", end, r, s.currentJob())
		}
	}
}

func TestOfferedExitOutweighsReportsThatDenyIt(t *testing.T) {
	for _, report := range []*pb.Outcome{
		{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Command: pb.CommandState_COMMAND_STATE_NOT_STARTED},
		{Kind: pb.OutcomeKind_OUTCOME_WORKER_RESTARTED},
		plainSuccess, // without having stored anything
	} {
		s := newOfferState(t, fsm.LateArtifactsLevel, withAtMostOnce)
		s.offerArtifacts(undeliveredSuccess)
		s.mustApply(s.reportCommand(report, &pb.FinishFacts{}))
		if o := s.currentJob().Outcome; o.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR || o.Command != pb.CommandState_COMMAND_STATE_SUCCEEDED {
			t.Errorf("after %v, the job's outcome is %v", report, o)
		}
	}
}

func TestOfferedExitCountsAfterRestore(t *testing.T) {
	s := newOfferState(t, fsm.LateArtifactsLevel, withAtMostOnce)
	s.offerArtifacts(undeliveredFailure)
	s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "report", 10))
	s.mustApply(&pb.Command{Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{}}})
	if o := s.currentJob().Outcome; o.GetExitCode() != undeliveredFailure.ExitCode {
		t.Errorf("the job's outcome is %v", o)
	}
	s.wantBundles()
}

// The leader has found that the bundle which the report names is gone.
func TestOfferedArtifactsThatTheClusterHasLostGiveNoSuccess(t *testing.T) {
	for terms, change := range jobTerms {
		s := newOfferState(t, fsm.LateArtifactsLevel, change)
		s.offerArtifacts(undeliveredSuccess)
		s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10)
		s.mustApply(s.reportCommand(plainSuccess, &pb.FinishFacts{NamesArtifacts: true, LacksFiles: true}))
		if j := s.currentJob(); j.Outcome.GetKind() == plainSuccess.Kind || j.AwaitsArtifacts() || j.Artifacts() != nil {
			t.Errorf("%s: the job is %+v", terms, j)
		}
	}
}

// A worker without leases can be forgotten while a job waits for its artifacts. A snapshot must load also at the
// level whose log still gives that worker a hint.
func TestEndOfArtifactWaitGivesForgottenWorkerNoHint(t *testing.T) {
	for level, wantsHint := range map[uint32]bool{fsm.LateArtifactsLevel: true, fsm.ForgottenHintLevel: false} {
		s := newOfferState(t, level, func(c *pb.SubmitJob) { c.CacheHint = "app" })
		learning := &pb.PoolConfig{Learn: pb.Switch_SWITCH_ON, Steal: pb.Switch_SWITCH_ON}
		s.mustApply(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: learning}}})
		s.offerArtifacts(undeliveredFailure)
		s.mustApply(&pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: "p", Name: "w"}}})
		s.mustApply(fsmtest.EndArtifactWait(s.Lease))
		if has := s.HasHint("p", "app", "w"); has != wantsHint {
			t.Errorf("level %d: the worker has the hint: %v", level, has)
		}
		if restore(t, snapshot(t, s.State)).Hash() != s.Hash() {
			t.Errorf("level %d: the snapshot gives another state", level)
		}
	}
}
