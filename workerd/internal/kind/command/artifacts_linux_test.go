package command

import (
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/supervise"
)

func TestArtifactsNoteSurprises(t *testing.T) {
	w, _, _ := newFilesWorker(t, new(files.Cluster))
	w.Run(withArtifacts("mkdir -p out/.git; touch lib.1 out/a.o; echo 1 > out/key.pem; ln -s lib.1 lib", "lib", "out", "!*.pem", "!**/*.o")).
		Want(files.Succeeded, "lib->lib.1 out/key.pem=1", `"lib" is a link to "lib.1", which is not stored`,
			`"!*.pem" matched nothing; to leave out`, `skipped "out/.git"`)
	if r := w.Run(withArtifacts("touch a b.o; ln -s a l", "*", "!./*.o")); r.Message != "" {
		t.Errorf("needless notes: %s", r.Message)
	}
}

func TestRequiredArtifactsMustMatch(t *testing.T) {
	w, _, _ := newFilesWorker(t, new(files.Cluster))
	require := func(text string) *pb.JobSpec {
		spec := withArtifacts(text, "a", "b*", "!none")
		spec.RequireArtifacts = true
		return spec
	}
	w.Run(require("echo 1 | tee a > b")).Want(files.Succeeded, "a=1 b=1")
	w.Run(require("echo 1 > a")).Want(files.Failed, "a=1", `Job failed: --require-artifacts: "b*" matched nothing`)
	w.Run(require("echo 1 > a; mkfifo b")).Want(files.Failed, "a=1", `Job failed: --require-artifacts: "b*"`)
	w.Run(require("exit 3")).Want(files.Failed, "", "Job failed: the program exited with code 3\n")
}

func TestArtifactsThatFillTheDiskFailOnce(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		r := &supervise.Runner{Mode: supervise.Subreaper}
		t.Cleanup(r.Close)
		w := new(files.Cluster).NewWorker(t, newExecutor(t, r), filepath.Join(dir, "files"))
		w.Run(withArtifacts("head -c 3000000 /dev/urandom > a", "a")).Want(files.Failed, "", "the worker's disk has no room")
	})
}
