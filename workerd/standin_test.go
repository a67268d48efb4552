//go:build linux

package workerd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
	"github.com/weirbuild/weir/workerd/supervise"
)

// standIn plays one row of testdata/results.txt, which explains the words. It is both the attempt's executor
// and the cluster's store for files.
type standIn struct {
	*jobfilestest.Cluster
	rig         *resultRig
	job, events []string
	attempt     *attempt

	outcome *pb.Outcome // what Run returns, with err
	err     error

	healthChecks int
	afterRestart *pb.Outcome // what the journal had when the command had ended
	lateAnswer   string      // to the delivery of an offer: "taken" or "refused"
}

const (
	standInSecret = "open-sesame"
	shortSecret   = "~" // masking makes it longer
)

func newStandIn(r *resultRig, line string) *standIn {
	job, events, _ := strings.Cut(line, ":")
	return &standIn{Cluster: new(jobfilestest.Cluster), rig: r, job: strings.Fields(job), events: strings.Fields(events)}
}

func (s *standIn) has(word string) bool {
	return slices.Contains(s.job, word) || slices.Contains(s.events, word)
}

func (s *standIn) buildGrant() *pb.Grant {
	t := s.rig.t
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"build"}}}}
	g := &pb.Grant{Lease: s.rig.lease, Job: 1, Attempt: 1, Pool: "p", MayRepeat: true, Files: &pb.GrantFiles{}}
	for _, word := range s.job {
		switch word {
		case "plain", "secret", "short-secret":
		case "last-attempt":
			g.MayRepeat = false
		case "attempt-11":
			g.Attempt = verdict.MaxFreeHandBacks + 1
		case "reserved":
			g.MemoryReserved = true
		case "small-log":
			g.LogLimitBytes = 1000
		case "key":
			spec.Concurrency = &pb.Concurrency{Key: "deploy", Most: 1}
		case "at-most-once":
			spec.AtMostOnce = true
		case "artifacts":
			spec.Artifacts = []string{"out"}
		case "required":
			spec.Artifacts = []string{"out"}
			spec.RequireArtifacts = true
		case "bad-pattern":
			spec.Artifacts = []string{"["}
		case "workspace":
			spec.Workspace = &pb.Workspace{Id: fmt.Sprint("w", g.Lease), WriteBack: true}
			spec.Layers = s.UploadLayer(t, new(jobfilestest.Stack), t.TempDir())
			spec.Upload = spec.Layers.Files[0]
			g.Files.Source = spec.Upload
		case "upload":
			stack := new(jobfilestest.Stack)
			s.UploadLayer(t, stack, t.TempDir())
			spec.Layers = stack.WithEmptyGit()
			g.Files.MoreLayers = spec.Layers.Git
			spec.Upload = spec.Layers.Files[0]
			g.Files.Source = spec.Upload
		default:
			t.Fatalf("unknown word %q", word)
		}
	}
	if s.has("too-large") {
		g.Files.MaxUploadBytes = 10_000
	}
	if s.has("time-limit") {
		g.TimeLimitMs = 1
	}
	var err error
	g.Spec, err = proto.Marshal(spec)
	testenv.Must(t, err)
	return g
}

func (s *standIn) completeTask(task *executor.Task) {
	if s.has("secret") {
		task.Secrets = map[string][]byte{"token": []byte(standInSecret)}
	}
	if s.has("short-secret") {
		task.Secrets = map[string][]byte{"token": []byte(shortSecret)}
	}
	task.IsMachineStopping = func() bool { return s.has("shutdown") }
	task.CheckWorker = func(ctx context.Context) error {
		s.healthChecks++
		s.stopAt("@health")
		if s.has("unhealthy") && ctx.Err() == nil {
			return errors.New("the health command fails")
		}
		return nil
	}
}

// refuseGrant returns why the attempt must not run, or nil.
func (s *standIn) refuseGrant() (refusal error) {
	switch {
	case s.has("draining"):
		refusal = &grantRefusedError{"the worker is draining"}
	case s.has("no-slot"):
		refusal = errors.New(noFreeSlot)
	case s.has("cancel@grant"):
		refusal = executor.ErrCancelled
	}
	s.stopAt("@grant")
	return refusal
}

// stopAt stops the attempt if the row has a stop for this moment.
func (s *standIn) stopAt(moment string) {
	for _, word := range s.events {
		if how, ok := strings.CutSuffix(word, moment); ok {
			s.stopAttempt(how)
		}
	}
}

func (s *standIn) stopAttempt(how string) {
	switch a := s.attempt; how {
	case "cancel":
		a.stop(&executor.CancelledError{Reason: "no longer needed"})
	case "fence":
		a.stop(executor.ErrFenced)
	case "kill":
		a.stop(executor.ErrKilled)
	case "unrenewed":
		a.stop(executor.ErrUnrenewed)
	case "hand-back":
		a.stop(describeHandBack(a))
	case "move":
		a.cancel(&outage.MovedError{Service: "git server forge"})
	default:
		s.rig.t.Fatalf("unknown word %q", how)
	}
}

// Run implements executor.Executor.
func (s *standIn) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	if s.hasJobDir() {
		defer s.stopAt("@packed")
		return s.rig.area.Run(ctx, s.watchExit(t), out, func(checkout string) (*pb.Outcome, error) {
			s.play(ctx, t, checkout)
			return s.outcome, s.err
		})
	}
	t = s.watchExit(t)
	root := s.rig.t.TempDir()
	t.Progress.ReportPreparing()
	s.play(ctx, t, root)
	if t.Progress.MayHaveStarted() && s.err == nil && !s.has("no-files") {
		t.CollectArtifacts(executor.Tree{Root: root, Dir: "."})
	}
	s.stopAt("@packed")
	return s.outcome, s.err
}

// hasJobDir reports whether the row runs in a real directory of a job. Package jobdir then reports the exit.
func (s *standIn) hasJobDir() bool { return s.has("workspace") || s.has("upload") }

// watchExit makes the task note what the journal has just after the command's exit.
func (s *standIn) watchExit(t executor.Task) executor.Task {
	onExit := t.OnExit
	t.OnExit = func(o *pb.Outcome) {
		onExit(o)
		s.afterRestart = s.rig.resultAfterRestart(t.Lease)
	}
	return t
}

func (s *standIn) play(ctx context.Context, t executor.Task, dir string) {
	if !s.has("no-match") {
		testenv.Must(s.rig.t, os.WriteFile(filepath.Join(dir, "out"), []byte("built"), 0o644))
	}
	if s.has("too-large") {
		testenv.Must(s.rig.t, os.Truncate(filepath.Join(dir, "out"), 20_000))
		testenv.Must(s.rig.t, os.WriteFile(filepath.Join(dir, "small"), []byte("typed"), 0o644))
	}
	for _, word := range s.events {
		if s.playBuild(t, word) || s.playMachine(ctx, t, word) {
			continue
		}
		if word == "time-limit" {
			<-ctx.Done()
		} else if word != "interrupted" {
			s.stopAttempt(word)
		}
		hasEnded := s.outcome != nil || s.err != nil
		if !hasEnded || word == "interrupted" {
			s.outcome, s.err = executor.Ended(ctx)
		}
	}
	if s.has("no-history") {
		testenv.Must(s.rig.t, os.WriteFile(filepath.Join(dir, ".git", layers.LackedHistory), nil, 0o644))
	}
	if s.has("checkout-gone") {
		testenv.Must(s.rig.t, os.Rename(dir, dir+".gone"))
	}
}

// playBuild plays a word that says what the build does. It reports false for other words.
func (s *standIn) playBuild(t executor.Task, word string) bool {
	exit := func(o *pb.Outcome) {
		switch {
		case s.has("long-output"):
			o = t.WithOutput(o, strings.Repeat("x", longoutput.MaxInlineBytes+1))
		case s.has("full-output"):
			o = t.WithOutput(o, strings.Repeat(shortSecret, executor.MaxOutput))
		case s.has("excess-output"):
			o = t.WithOutput(o, strings.Repeat("x", executor.MaxOutput+1))
		}
		s.outcome = o
		t.Progress.ReportStart()
		if !s.hasJobDir() {
			t.ReportExit(o)
		}
	}
	fail := func(err error) {
		s.outcome = nil
		s.err = err
	}
	switch word {
	case "start":
		t.Progress.ReportStart()
	case "step":
		t.Progress.ReportStopAfterStep()
	case "exit-0":
		exit(executor.Succeeded("", nil))
	case "exit-1":
		o := executor.Failed("the program exited with code 1")
		o.ExitCode = 1
		exit(o)
	case "own-limit":
		exit(executor.KilledForMemory(pb.MemoryKill_MEMORY_KILL_OWN_LIMIT, 137))
	case "no-memory":
		exit(executor.KilledForMemory(pb.MemoryKill_MEMORY_KILL_MACHINE, 137))
	case "failure":
		s.outcome = executor.Failed("no such commit%s", s.leakSecret())
	case "returned":
		s.outcome = executor.Returned("the job needs a slot of its own")
	case "error":
		fail(errors.New("mount: permission denied" + s.leakSecret()))
	case "server-away":
		fail(&outage.Error{Service: "git server forge", Err: syscall.ECONNREFUSED})
	case "files-away":
		fail(fmt.Errorf("fetch the upload: %w", transfer.ErrFilesAway))
	case "sigterm":
		fail(&supervise.ShutdownError{Exit: supervise.Exit{Code: 143}})
	case "panic":
		panic("a bug")
	default:
		return false
	}
	return true
}

// playMachine plays a word about the machine or the files. It reports false for other words.
func (s *standIn) playMachine(ctx context.Context, t executor.Task, word string) bool {
	dir := s.rig.worker.cfg.WorkDir
	switch word {
	case "disk-full":
		t.Disks.FindFullDisk(&diskspace.FullError{Dir: dir, Err: syscall.ENOSPC})
	case "disk-pruned":
		t.Disks.FindFullDisk(&diskspace.FullError{Dir: dir, Err: syscall.ENOSPC})
		t.Disks.SetLastResort(func(string, time.Time) (bool, error) { return true, nil })
		t.Disks.MakeRoom(ctx, dir)
	case "disk-broken":
		t.Disks.NoteWrite(syscall.EROFS)
	case "no-access":
		_ = askServer(context.WithoutCancel(ctx), outage.NoAccess) // the row says what the executor makes of the error
	case "log-breaks":
		log, _ := s.rig.worker.spool.Get(t.Lease)
		_, err := log.Finish()
		testenv.Must(s.rig.t, err)
	case "shutdown", "unhealthy", "long-output", "no-match", "no-files", "too-large", "store-full", "store-fails", "lease-ended":
	case "full-output", "excess-output", "no-history", "checkout-gone":
	default:
		return strings.Contains(word, "@")
	}
	return true
}

func (s *standIn) leakSecret() string {
	if !s.has("secret") {
		return ""
	}
	return " " + standInSecret
}

// UploadBundle implements transfer.Cluster.
func (s *standIn) UploadBundle(ctx context.Context, _ *pb.BeginUploadRequest, _ *bundle.Packed, _ func(int64, int64)) (*pb.Bundle, error) {
	isLate := s.lateAnswer != ""
	if !isLate {
		s.stopAt("@upload")
	}
	switch {
	case s.lateAnswer == "refused":
		return nil, jobfilestest.NewRefusal(codes.ResourceExhausted, reason.Full, "the store is full")
	case isLate:
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case s.has("store-full"):
		return nil, jobfilestest.NewRefusal(codes.ResourceExhausted, reason.Full, "the store is full"+s.leakSecret())
	case s.has("store-fails"):
		return nil, jobfilestest.NewRefusal(codes.PermissionDenied, reason.Denied, "access denied"+s.leakSecret())
	case s.has("lease-ended"):
		return nil, jobfilestest.NewRefusal(codes.FailedPrecondition, reason.Fenced, "the lease is over")
	default:
		s.stopAt("@stored")
	}
	return &pb.Bundle{Id: "b1"}, nil
}
