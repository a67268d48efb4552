//go:build linux

package sandbox_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestWorkspaceKeepsItsImageUntilPullOrFresh(t *testing.T) {
	b := newFixture(t, container.Limits{})
	cluster := new(files.Cluster)
	w := cluster.NewWorker(t, b.executor, t.TempDir())
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("out\n"), 0o644))
	upload := cluster.UploadLayer(t, new(files.Stack), dir)
	image := b.registry + "/app:1"
	publish := func(version string) {
		enginetest.PushBusyboxWith(t, image, []fetchtest.Entry{fetchtest.File("version", version, 0o644)})
	}
	var commands uint64
	command := func(flag, then string) *pb.JobSpec {
		commands++
		const script = "for f in out ~/out; do test -e $f || echo $(cat /version)%d >$f; done; echo $(cat /version): $(cat out ~/out); %s"
		job := shell(fmt.Sprintf(script, commands, then))
		job.Image = image
		return &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: job}, Upload: upload.Files[0], Layers: upload, Pull: flag == "--pull",
			Workspace: &pb.Workspace{Id: "tree", Command: commands, Fresh: flag == "--fresh"}}
	}
	// The output has the image's version, and then the version and the command that have made each output.
	run := func(flag string, logged ...string) {
		t.Helper()
		w.Run(command(flag, "")).Want(files.Succeeded, "", logged...)
	}
	runBesideAnother := func(flag, logged string) {
		t.Helper()
		w.RunUntil(command("", "trap exit TERM; echo waiting; sleep 1000 & wait"), "waiting", func(stop context.CancelCauseFunc) {
			run(flag, logged)
			stop(executor.ErrCancelled)
		})
	}
	publish("a")
	run("", "a: a1 a1")
	publish("b")
	run("", "a: a1 a1", "for this workspace")
	run("--pull", "b: b3 b3", "starts with an empty workspace, since the image has changed")
	runBesideAnother("--pull", "b: b5 b5")
	run("--pull", "b: b5 b5")
	publish("c")
	runBesideAnother("--pull", "c: c8 c8")
	run("", "c: c8 c8")
	publish("d")
	run("--fresh", "d: d10 d10")
}

func TestNewWorkspaceReusesOnlyTheOutputsOfItsOwnCommand(t *testing.T) {
	b := newFixture(t, container.Limits{})
	cluster := new(files.Cluster)
	w := cluster.NewWorker(t, b.executor, t.TempDir())
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("build\n"), 0o644))
	upload := cluster.UploadLayer(t, new(files.Stack), dir)
	job := func(script string, workspace *pb.Workspace) *pb.JobSpec {
		return &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: shell(script)}, Upload: upload.Files[0], Layers: upload,
			Caches: []string{"build"}, Workspace: workspace}
	}
	w.Run(job("touch build/out", nil)).Want(files.Succeeded, "")
	w.Run(job("touch build/out", &pb.Workspace{Id: "tree", Command: 1})).Want(files.Succeeded, "", "0 of 1 source files count as changed")
	w.Run(job("test .gitignore -nt build/out", &pb.Workspace{Id: "other", Command: 1})).Want(files.Succeeded, "", "another command last built in build\n")
}

func TestStepsInContainersFillTheirCaches(t *testing.T) {
	b := newFixture(t, container.Limits{})
	cluster := new(files.Cluster)
	w := cluster.NewWorker(t, b.executor, t.TempDir())
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("build\n"), 0o644))
	upload := cluster.UploadLayer(t, new(files.Stack), dir)
	step := func(ciJob string, number uint64, script string) *pb.JobSpec {
		rules := &pb.SharingRules{IsStep: true, Previous: number - 1}
		return &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: shell(script)}, Upload: upload.Files[0], Layers: upload, CiRun: &pb.CIRun{},
			Caches: []string{"build", "/store"}, Workspace: &pb.Workspace{Id: ciJob, Command: number, Rules: rules}}
	}
	const first, second = "echo CI=$CI, has $(cat build/n /store/n ~/n 2>/dev/null).", "for d in build /store ~; do echo x >>$d/n; done"
	w.Run(step("one", 1, first)).Want(files.Succeeded, "", "CI=true, has .")
	w.Run(step("one", 2, second)).Want(files.Succeeded, "")
	w.Run(step("one", 3, first)).Want(files.Succeeded, "", "has x x x.")
	w.Run(step("two", 1, first)).Want(files.Succeeded, "", "has x x.", "0 of 1 source files count as changed")
	w.Run(step("lost", 2, second)).Want(files.Failed, "", "the command did not start", "lacks the files of the earlier steps")
}
