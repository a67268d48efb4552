//go:build linux

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

func keptFor(keep time.Duration, spec *pb.JobSpec) *pb.JobSpec {
	spec.KeepFailedMs = keep.Milliseconds()
	return spec
}

func reopening(job uint64, spec *pb.JobSpec) *pb.JobSpec {
	spec.Reopens, spec.KeptOn = job, "w"
	return spec
}

func TestKeptDirectoryHasItsPath(t *testing.T) {
	w, e, _ := newFilesWorker(t, new(files.Cluster))
	first := w.Run(keptFor(time.Hour, script("pwd >path; exit 1"))).Want(files.Failed, "", "is kept for 1h0m0s: open it with weir shell 1\n")
	second := w.Run(keptFor(time.Hour, script("pwd >path; rm -r ~ $TMPDIR; exit 1"))).Want(files.Failed, "", "is kept")
	w.Run(script("pwd")).Want(files.Succeeded, "", "/attempt-3/")
	for _, job := range []uint64{second.Job, first.Job, second.Job} {
		w.Run(reopening(job, script(`test "$(cat path)" = "$PWD" && touch ~/file $TMPDIR/file ../file`))).Want(files.Succeeded, "")
	}
	wantNothingLeft(t, e)
}

func TestKeptDirectoryIsOnlyForFailures(t *testing.T) {
	w, _, dir := newFilesWorker(t, new(files.Cluster))
	w.Run(keptFor(time.Hour, script("true"))).Want(files.Succeeded, "")
	w.Run(keptFor(time.Hour, script("cd ..; rm -r checkout; ln -s /etc checkout; exit 1"))).Want(files.Failed, "", "could not be kept")
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("kept: %v", left)
	}
}

func TestKeptDirectoryExpires(t *testing.T) {
	w, _, dir := newFilesWorker(t, new(files.Cluster))
	job := w.Run(keptFor(50*time.Millisecond, script("touch built; exit 1"))).Want(files.Failed, "", "is kept").Job
	testenv.WaitUntil(t, "the directory to expire", func() bool {
		return strings.Contains(w.Run(reopening(job, script("true"))).Log, "it has expired")
	})
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestKeptDirectorySurvivesARestart(t *testing.T) {
	cluster := new(files.Cluster)
	w, e, dir := newFilesWorker(t, cluster)
	job := w.Run(keptFor(time.Hour, script("touch built; exit 1"))).Job
	cluster.NewWorker(t, e, dir).Run(reopening(job, script("test -e built"))).Want(files.Succeeded, "")
}

func TestKeptDirectoryHasTheCachesOfTheCheckout(t *testing.T) {
	w, _, _ := newFilesWorker(t, new(files.Cluster))
	withBoth := func(text string) *pb.JobSpec { return withCaches(text, "build", "~/cache") }
	w.Run(withBoth("echo good | tee build/file ~/cache/file")).Want(files.Succeeded, "")
	job := w.Run(keptFor(time.Hour, withBoth("echo broken >>build/file; exit 1"))).Want(files.Failed, "").Job
	w.Run(reopening(job, withBoth("cat build/file ~/cache/file; echo mine | tee build/file >~/cache/file"))).Want(files.Succeeded, "", "good\nbroken\ngood\n")
	w.Run(reopening(job, withBoth("cat build/file ~/cache/file"))).Want(files.Succeeded, "", "mine\n")
	w.Run(withBoth("! grep -r 'mine\\|broken' build ~/cache && cat ~/cache/file")).Want(files.Succeeded, "", "good\n")
}

func TestKeptDirectoryPassesToAnotherUser(t *testing.T) {
	testenv.NeedRoot(t)
	r := &supervise.Runner{Mode: supervise.Namespace}
	t.Cleanup(r.Close)
	cluster, dir := new(files.Cluster), filepath.Join(t.TempDir(), "files")
	startWorker := func(uid uint32) *files.Worker {
		return cluster.NewWorker(t, newExecutor(t, r, func(c *Config) { c.Isolation.UIDs = isolation.UIDRange{First: uid, Last: uid} }), dir)
	}
	job := startWorker(3_000_120).Run(keptFor(time.Hour, script("umask 077; touch built ~/file; exit 1"))).Job
	startWorker(3_000_121).Run(reopening(job, script("test -O built -a -O ~/file -a -O $TMPDIR"))).Want(files.Succeeded, "", "its path was ")
}
