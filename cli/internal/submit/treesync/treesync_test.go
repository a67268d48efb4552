//go:build unix

package treesync

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// enterSubdirectory makes a repository, and changes into its directory app/src through a link.
func enterSubdirectory(t *testing.T) *WorkingTree {
	treeRoot, err := filepath.EvalSymlinks(t.TempDir())
	testenv.Must(t, err)
	testenv.Must(t, errors.Join(exec.Command("git", "init", "-q", treeRoot).Run(), os.MkdirAll(treeRoot+"/app/src", 0o755), os.Symlink("app/src", treeRoot+"/link")))
	t.Chdir(treeRoot + "/link")
	tree, err := FindWorkingTree()
	testenv.Must(t, err)
	if tree.Root != treeRoot || tree.Current != "app/src" {
		t.Fatalf("the working tree is %+v", tree)
	}
	return tree
}

func TestJobRunsInTheMatchingDirectory(t *testing.T) {
	tree := enterSubdirectory(t)
	const refused = "refused"
	for dir, want := range map[string]string{"": "app/src", "..": "app", "../..": "", "../../..": refused, "/tmp": refused} {
		command := &pb.CommandJob{Dir: dir}
		if err := tree.placeJob(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: command}}); err != nil {
			command.Dir = refused
		}
		if command.Dir != want {
			t.Errorf("--dir %q gives %q, want %q", dir, command.Dir, want)
		}
	}
	t.Chdir(tree.Root + "/.git")
	if _, err := FindWorkingTree(); err == nil {
		t.Error("a build may run in .git")
	}
}

func TestIncludesAreRelativeToTheCurrentDirectory(t *testing.T) {
	o := &FileOptions{Tree: enterSubdirectory(t), Includes: []string{".env", "../*.key", "!secret"}}
	if got, want := o.listIncludes(), []string{"app/src/.env", "app/*.key", "!app/src/secret"}; !slices.Equal(got, want) {
		t.Errorf("the patterns are %q, want %q", got, want)
	}
}

func TestProjectFileCannotDownloadOutOfTheTree(t *testing.T) {
	tree := enterSubdirectory(t)
	for dir, isAllowed := range map[string]bool{"app": true, "new/out": true, "..": false, ".git/hooks": false, "link": false, "link/out": false} {
		if err := (Destination{Dir: dir, Within: tree.Root}).Check(); (err == nil) != isAllowed {
			t.Errorf("download: %s gives %v", dir, err)
		}
	}
	if _, err := os.Stat(tree.Root + "/new"); err == nil {
		t.Error("the check has made a directory")
	}
}

func TestOnlyShellsAndLiveCommandsFollowEdits(t *testing.T) {
	for _, c := range []struct {
		options                        LiveOptions
		writeBack, follows, hasPrompts bool
	}{
		{LiveOptions{}, true, false, false},
		{LiveOptions{IsAsked: true}, true, true, false},
		{LiveOptions{IsShell: true}, true, true, true},
		{LiveOptions{IsShell: true}, false, true, false},
	} {
		w := &pb.Workspace{WriteBack: c.writeBack}
		c.options.AddToJob(&attach.Job{Request: &pb.SubmitRequest{Spec: &pb.JobSpec{Workspace: w}}})
		if w.FollowsEdits != c.follows || w.HasPrompts != c.hasPrompts {
			t.Errorf("%+v gives %v", c.options, w)
		}
	}
}

func TestEachPoolAndImageHasItsOwnWorkspace(t *testing.T) {
	tree := enterSubdirectory(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	for _, c := range []struct {
		pool, image string
		command     uint64
		isAnnounced bool
	}{{"linux", "go", 1, false}, {"linux", "go", 2, false}, {"linux", "node", 1, true}, {"mac", "go", 1, true}, {"linux", "go", 3, false}} {
		var said bytes.Buffer
		spec := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: c.image}}}
		files := &FileOptions{Tree: tree, pool: &pb.Pool{Name: c.pool}, sent: &writeback.Baseline{}}
		run := &attach.Job{Request: &pb.SubmitRequest{Spec: spec}}
		new(WorkspaceOptions).AddToSpec(t.Context(), &cmdenv.Env{Stderr: &said}, run, files)
		testenv.Must(t, run.State.StartCommand(t.Context(), spec.Workspace, upload.CommandStart{First: 1}))
		if spec.Workspace.Command != c.command || (said.Len() > 0) != c.isAnnounced {
			t.Errorf("%+v is command %d, and says %q", c, spec.Workspace.Command, &said)
		}
	}
}

func TestBriefUploadNamesIgnoredFilesOnlyWhenAsked(t *testing.T) {
	const ignored, skipped = "weir: left out what git ignores: \".env\"\n", "weir: warning: skipped fifo: it is a pipe\n"
	selection := &bundle.Selection{Ignored: []string{".env"}, Skipped: []bundle.Skipped{{Name: "fifo", Reason: "it is a pipe"}}}
	for isBrief, want := range map[bool]string{
		false: "weir: uploading app: 0 files, 0 B\n" + skipped + ignored + "weir: failed\n",
		true:  skipped + "weir: failed\n" + ignored,
	} {
		var said bytes.Buffer
		e, o := &cmdenv.Env{Stderr: &said}, &FileOptions{Upload: "app", IsBrief: isBrief}
		testenv.Must(t, o.announceUpload(e, selection))
		e.PrintStatus("failed")
		o.ReportIgnored(e)
		if said.String() != want {
			t.Errorf("weir says\n%swant\n%s", &said, want)
		}
	}
}
