//go:build linux

package submit

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/internal/testenv"
)

// enterTree creates a working tree and changes into it.
func enterTree(t *testing.T) {
	t.Helper()
	t.Setenv(PoolEnv, "p")
	treeRoot := t.TempDir()
	testenv.Must(t, os.Mkdir(filepath.Join(treeRoot, ".git"), 0o755))
	t.Chdir(treeRoot)
}

func TestProjectFileSetsLabelsLimitsAndGit(t *testing.T) {
	enterTree(t)
	if err := os.WriteFile(treesync.ProjectFile, []byte("label: [a=1, b=2]\nmemory: 2GiB\ncpu: 1.5\ninclude-git: true"), 0o644); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"-- true": "2 2147483648 1500 true",
		"--label c=3 --memory 1GiB --include-git=false -- true": "1 1073741824 1500 false",
		"--label= -- true":        "0 2147483648 1500 true",
		"--dockerfile Dockerfile": "2 0 0 true",
	} {
		var o Options
		c, e := &cobra.Command{}, &cmdenv.Env{Now: time.Now}
		o.AddFlags(c, e, InRun)
		cmdline.CheckValues(c.Flags(), io.Discard)
		testenv.Must(t, cmp.Or(c.ParseFlags(strings.Fields(args)), o.useWorkingTree(e, c.Flags())))
		req, err := o.buildRequest(e, c.Flags().Args())
		testenv.Must(t, err)
		if got := fmt.Sprint(len(req.Spec.Labels), req.Spec.Limits.GetMemoryBytes(), req.Spec.Limits.GetCpuMillis(), o.files.IncludeGit); got != want {
			t.Errorf("weir run %s: labels, memory, processors and git are %s, want %s", args, got, want)
		}
	}
}

func TestProjectFileSetsThePlatformOfImages(t *testing.T) {
	enterTree(t)
	testenv.Must(t, os.WriteFile(treesync.ProjectFile, []byte("image: debian\nplatform: linux/386"), 0o644))
	testenv.Must(t, os.WriteFile("spec", []byte("((from debian))"), 0o644))
	for _, c := range []struct {
		command    FlagUses
		args, want string
	}{
		{InRun, "-- true", "linux/386"},
		{InExec, "-- true", "linux/386"},
		{InRun, "--image alpine -- true", "linux/386"},
		{InRun, "--platform linux/arm64 -- true", "linux/arm64"},
		{InRun, "--platform= -- true", ""},
		{InRun, "--image= -- true", ""},
		{InRun, "--dockerfile Dockerfile", "linux/386"},
		{InRun, "--obuilder spec", "linux/386"},
		{InRun, "--kind lint", ""},
	} {
		var o Options
		command, e := &cobra.Command{}, &cmdenv.Env{Now: time.Now}
		o.AddFlags(command, e, c.command)
		cmdline.CheckValues(command.Flags(), io.Discard)
		testenv.Must(t, cmp.Or(command.ParseFlags(strings.Fields(c.args)), o.useWorkingTree(e, command.Flags())))
		req, err := o.buildRequest(e, command.Flags().Args())
		testenv.Must(t, err)
		if got := req.Spec.Platform + req.Spec.GetDocker().GetPlatform(); got != c.want {
			t.Errorf("%s: the platform is %q, want %q", c.args, got, c.want)
		}
	}
}
