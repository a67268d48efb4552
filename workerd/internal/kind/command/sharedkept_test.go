//go:build linux

package command

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// asViewer returns a copy of w that runs the jobs of another client. That client may copy the kept
// directories of w's jobs.
func asViewer(w *files.Worker) *files.Worker {
	viewer := *w
	viewer.Scope, viewer.Files = "viewer", &pb.GrantFiles{KeptOwner: &pb.KeptOwner{CacheScope: w.Scope}}
	return &viewer
}

func TestKeptCopyHasNoCaches(t *testing.T) {
	w, e, _ := newFilesWorker(t, new(files.Cluster))
	viewer := asViewer(w)
	withAll := func(text string) *pb.JobSpec { return withCaches(text, "build", "sub/deps", "~/cache") }
	w.Run(withAll("echo cached | tee build/file sub/deps/file ~/cache/file")).Want(files.Succeeded, "")
	job := w.Run(keptFor(time.Hour, withAll("pwd >path; ln -s build/file link; echo left | tee sub/file ~/file $TMPDIR/file; exit 1"))).Job
	const look = `! grep -Rs cached . ~ $TMPDIR && test ! -e mine -a "$(cat path)" = "$PWD" && cat sub/file ~/file $TMPDIR/file && touch mine && rm sub/file`
	viewer.Run(reopening(job, withAll(look))).Want(files.Succeeded, "", "a copy of the directory", "left\nleft\nleft\n")
	// the failed job's caches are left out even if this job names none
	viewer.Run(reopening(job, script(look))).Want(files.Succeeded, "")

	w.Run(reopening(job, withAll("test ! -e mine && cat sub/file build/file ~/cache/file"))).Want(files.Succeeded,
		"", "as the failure left it", "left\ncached\ncached\n")
	// the owner's job above has left ~/cache in the directory
	viewer.Run(reopening(job, script(look))).Want(files.Succeeded, "")
	wantNothingLeft(t, e)
}

func TestKeptCopyNeverFollowsSecrets(t *testing.T) {
	w, _, _ := newFilesWorker(t, new(files.Cluster))
	sealed := func(spec *pb.JobSpec) *pb.JobSpec {
		spec.Sealed = &pb.SealedSecrets{Ids: []string{"token"}}
		return spec
	}
	withSecrets := w.Run(sealed(keptFor(time.Hour, script("touch left; exit 1")))).Want(files.Failed, "", "is kept").Job
	openedWithSecrets := w.Run(keptFor(time.Hour, script("touch left; exit 1"))).Job
	w.Run(sealed(reopening(openedWithSecrets, script("test -e left")))).Want(files.Succeeded, "")
	for _, job := range []uint64{withSecrets, openedWithSecrets} {
		w.Run(reopening(job, script("test -e left"))).Want(files.Succeeded, "")
		asViewer(w).Run(reopening(job, script("test ! -e left"))).Want(files.Succeeded, "", "is not shared")
	}
}

func TestKeptCopyNeedsTheGrant(t *testing.T) {
	w, _, _ := newFilesWorker(t, new(files.Cluster))
	job, viewer := w.Run(keptFor(time.Hour, script("touch left; exit 1"))).Job, asViewer(w)
	viewer.Files.KeptOwner.ClearedAtLease = job
	viewer.Run(reopening(job, script("test ! -e left"))).Want(files.Succeeded, "", "was cleared")
	viewer.Files.KeptOwner = nil
	viewer.Run(reopening(job, script("test ! -e left"))).Want(files.Succeeded, "", "does not have the directory")
}
