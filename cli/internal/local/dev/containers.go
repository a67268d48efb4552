//go:build linux

package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/workerd/engines"
	"github.com/weirbuild/weir/workerd/machine"
)

// sampleImage is the base image of recipeFiles.
const sampleImage = "busybox:1.37"

// containerSupport says which builds in containers the demo's workers can run. The zero value means none.
type containerSupport struct {
	engine   string   // a value of the worker's --docker, or ""
	hasSpecs bool     // OBuilder specs and container jobs
	lines    []string // what works, and how to get the rest
}

// findContainerSupport tries what this machine can do. If it can run no container, the error has the advice.
func findContainerSupport(ctx context.Context, o Options) (s containerSupport, err error) {
	buildkitAddr := cmp.Or(os.Getenv("WEIR_BUILDKIT_ADDR"), engines.DefaultBuildkitAddr) // as the workers choose it
	report, err := machine.Check(ctx, machine.Config{
		Dir: cmp.Or(o.Dir, os.TempDir()), BuildkitAddr: buildkitAddr, Kinds: []string{"obuilder", "docker"},
	})
	if err != nil {
		return s, err
	}
	parts := map[string]machine.Part{}
	for _, p := range report.Parts {
		parts[p.Name] = p
	}
	asRoot := "run `sudo " + shellquote.Join([]string{o.Binary}) + " dev --containers`"

	switch {
	case parts["buildkit"].OK:
		s.engine = "buildkit"
		s.lines = []string{"Dockerfiles: yes, with buildkitd"}
	case parts["docker"].OK:
		s.engine = "docker"
		s.lines = []string{"Dockerfiles: yes, with Docker"}
	default:
		fix := "Install and start Docker, or buildkitd with buildctl."
		if !parts["root"].OK {
			fix += " If only root may use it, " + asRoot + "."
		}
		s.lines = []string{"Dockerfiles: no. " + fix + " `weir worker check docker` says more."}
	}

	var fixes []string
	specs := report.Kinds[slices.IndexFunc(report.Kinds, func(k machine.Kind) bool { return k.Name == "obuilder" })]
	for _, name := range specs.Missing {
		switch {
		case name == "root":
			fixes = append(fixes, "They need root: "+asRoot+".")
		case name != "cgroups" || parts["root"].OK: // only root can try cgroups
			fixes = append(fixes, fmt.Sprintf("They need %s: %s.", name, parts[name].Fix))
		}
	}
	if s.hasSpecs = len(specs.Missing) == 0; s.hasSpecs {
		s.lines = append(s.lines, "OBuilder specs and containers: yes, with runc")
	} else {
		s.lines = append(s.lines, "OBuilder specs and containers: no. "+strings.Join(fixes, " "))
	}
	if s.engine == "" && !s.hasSpecs {
		return s, errors.New("this machine can build nothing in containers: use --serve, or read on\n" +
			ui.WrapMessage(strings.Join(s.lines, "\n"), screenColumns))
	}
	return s, nil
}

// listWorkerFlags returns the flags with which a worker runs these builds. It then prunes nothing: the engine
// is the user's, and a personal machine's disk is often fuller than a worker would accept.
func (s containerSupport) listWorkerFlags() (flags []string) {
	if s.engine != "" {
		flags = append(flags, "--docker", s.engine, "--dockerfile-min-free", "0", "--dockerfile-cache-size", "0")
	}
	if s.hasSpecs {
		flags = append(flags, "--allow-sandbox", "--allow-obuilder", "--obuilder-min-free", "0")
	}
	return flags
}

// formatCommands returns the commands that build the sample, whose working tree is in sampleDir.
func (s containerSupport) formatCommands(sampleDir string) (text string) {
	const submit = "  weir submit --repo $WEIR_REPO --commit $WEIR_COMMIT "
	if s.engine != "" {
		text += submit + "--dockerfile Dockerfile\n"
	}
	if s.hasSpecs {
		text += "  cd " + shellquote.Join([]string{sampleDir}) + "\n" + submit + "--obuilder app.spec\n" +
			"  weir submit --image " + sampleImage + " -- uname -a\n"
	}
	return text
}

// giveToSudoUser gives files and directories in dir to the user who has run sudo, if any, for the other terminal.
func giveToSudoUser(dir string, names ...string) error {
	uid, uidErr := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, gidErr := strconv.Atoi(os.Getenv("SUDO_GID"))
	if os.Geteuid() != 0 || uidErr != nil || gidErr != nil {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range names {
		err := fs.WalkDir(root.FS(), name, func(path string, _ fs.DirEntry, err error) error {
			return cmp.Or(err, root.Lchown(path, uid, gid))
		})
		if err != nil {
			return fmt.Errorf("give the demo's files to the user of sudo: %w", err)
		}
	}
	return nil
}
