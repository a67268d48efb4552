//go:build linux

package command

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/protocol/tagrun"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

const (
	builtAll     = "built [a.src b.src ] into"
	builtNothing = "built [] into"
)

func withVariables(spec *pb.JobSpec, variables ...*pb.EnvVar) *pb.JobSpec {
	spec.GetCommand().Env = variables
	return spec
}

// runForTag runs a job as part of a CI run for a tag.
func runForTag(w *files.Worker, spec *pb.JobSpec) files.Result {
	w.Files.CacheBranch = fmt.Sprintf("%q in %q", tagrun.FormatCacheBranch("v1"), "app")
	defer func() { w.Files.CacheBranch = "" }()
	return w.Run(spec)
}

func TestOnlyTheSameCommandReusesOutputsInTheCheckout(t *testing.T) {
	small, large, cc := &pb.EnvVar{Name: "CFLAGS", Value: "-DSMALL"}, &pb.EnvVar{Name: "CFLAGS", Value: "-DLARGE"}, &pb.EnvVar{Name: "CC"}
	for name, c := range map[string]struct {
		change func(*pb.JobSpec)
		why    string
	}{
		"value":     {func(s *pb.JobSpec) { withVariables(s, cc, large) }, `had another value of "CFLAGS"; give each`},
		"unset":     {func(s *pb.JobSpec) { withVariables(s, small) }, `had another value of "CC"; give each`},
		"arguments": {func(s *pb.JobSpec) { s.GetCommand().Argv[2] += "true" }, "another command last built in build; give each"},
		"prepare":   {func(s *pb.JobSpec) { s.Prepare = "true" }, "another command last built in build"},
	} {
		t.Run(name, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(withVariables(f.build("1 1", "", "build"), cc, small))
			w.Run(withVariables(f.build("1 1", "", "build"), small, cc)).Want(files.Succeeded, "", builtNothing)
			other := withVariables(f.build("1 1", "", "build"), cc, small)
			c.change(other)
			second := f.newWorker()
			second.Run(other).Want(files.Succeeded, "", "restored", c.why, builtAll)
			second.Run(other).Want(files.Succeeded, "", builtNothing)
		})
	}
}

func TestOtherProgramsOfTheHostBuildEverything(t *testing.T) {
	f, w := newCacheFixture(t)
	dir := t.TempDir()
	install := func(name, text string, mode os.FileMode) {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), mode))
	}
	path := &pb.EnvVar{Name: "PATH", Value: dir + ":/missing:build:/usr/bin:/bin"}
	job := withVariables(f.build("1 1", "", "build"), path)
	install("cc", "old", 0o755)
	w.Run(job)

	self, err := os.Executable()
	testenv.Must(t, errors.Join(err, os.Symlink(self, filepath.Join(dir, "renamed"))))
	install("cc", "old", 0o755) // as on another host with the same packages
	install("weir", "new", 0o755)
	install("weir.previous", "old", 0o755)
	install("notes", "no program", 0o644)
	f.newWorker().Run(job).Want(files.Succeeded, "", "restored", builtNothing)

	install("cc", "newer", 0o755)
	w.Run(job).Want(files.Succeeded, "", fmt.Sprintf("ran on a host with other programs in %q", dir), builtAll)
	w.Run(withVariables(f.build("1 2", "", "build"), path)).Want(files.Succeeded, "", "built [b.src ] into")

	// A command that has nothing to build again takes the record over.
	once := withVariables(f.step("1 1", "test -e deps/a || touch deps/a", "deps"), path)
	w.Run(once)
	install("ld", "new", 0o755)
	w.Run(once).Want(files.Succeeded, "", "other programs")
	w.Run(once).Want(files.Succeeded, "", "0 of 2 source files count as changed")
}

func TestOtherPassedVariablesBuildEverything(t *testing.T) {
	f, w := newCacheFixture(t)
	job := withVariables(f.build("1 1", "", "build"), &pb.EnvVar{Name: "OVERRIDDEN"})
	f.executor.area.Passed = []string{"CFLAGS=-O1", "OVERRIDDEN=1"}
	w.Run(job)
	f.executor.area.Passed = []string{"OVERRIDDEN=2", "CFLAGS=-O1"}
	w.Run(job).Want(files.Succeeded, "", builtNothing)
	f.executor.area.Passed = []string{"CFLAGS=-O2"}
	w.Run(job).Want(files.Succeeded, "", `another value of "CFLAGS" from its worker's --pass-env`, builtAll)
}

func TestCacheInTheHomeServesEveryCommand(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.build("1 1", "", "~/build"))
	w.Run(withVariables(f.build("1 1", "true", "~/build"), &pb.EnvVar{Name: "A"})).Want(files.Succeeded, "", builtNothing)
	runForTag(w, f.build("1 1", "", "~/build")).Want(files.Succeeded, "", builtNothing)
}

func TestLintBesideABuildKeepsItWarm(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.build("1 1", "", "build", "~/.cache"))
	for _, contents := range []string{"1 2", "1 3"} {
		lint := f.build(contents, "", "build", "~/.cache")
		lint.GetCommand().Argv[2] = "echo >>~/.cache/lint"
		w.Run(lint).Want(files.Succeeded, "")
		w.Run(f.build(contents, "", "build", "~/.cache")).Want(files.Succeeded, "", "built [b.src ] into "+contents)
	}
}

func TestRunForATagAndTheNextBuildEverything(t *testing.T) {
	f, w := newCacheFixture(t)
	job := f.build("1 1", "", "build")
	w.Run(job)
	runForTag(w, job).Want(files.Succeeded, "", "this run is for a tag", builtAll)
	w.Run(job).Want(files.Succeeded, "", "a run for a tag last built in build", builtAll)

	reader := f.build("1 1", "", "build")
	reader.OnlyReadsCaches = true
	if left := runForTag(w, reader).Want(files.Succeeded, "", builtAll).LeftCache; left != "" {
		t.Errorf("a tag that only reads the caches has left %q", left)
	}
	w.Run(job).Want(files.Succeeded, "", builtNothing)
}

func TestCacheWithoutARecordedCommandIsRebuiltOnce(t *testing.T) {
	for _, c := range []struct{ script, dropped, first string }{
		{"out=build; " + copySources, "built_by", builtAll},
		{"out=build; " + copySources, "worker", builtAll},
		{"test -e build/a || touch build/a", "built_by", "an earlier release has not recorded"},
		{"test -e build/a || touch build/a", "worker", "an earlier release has not recorded"},
	} {
		t.Run("", func(t *testing.T) {
			f, _ := newCacheFixture(t)
			dir := t.TempDir()
			job := f.step("1 1", c.script, "build")
			restart := func() *files.Worker {
				w := f.NewWorker(t, f.executor, dir)
				w.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_OFF
				return w
			}
			restart().Run(job)
			dropField(t, dir, c.dropped)
			w := restart()
			w.Run(job).Want(files.Succeeded, "", "kept on this worker", c.first)
			w.Run(job).Want(files.Succeeded, "", "0 of 2 source files count as changed")
		})
	}
}

// dropField leaves the copies in a worker's directory as a release stores them that does not know a field.
func dropField(t *testing.T, dir, field string) {
	testenv.Must(t, filepath.WalkDir(dir, func(name string, d os.DirEntry, err error) error {
		if err != nil || d.Name() != "copy.json" {
			return err
		}
		text, err := os.ReadFile(name)
		testenv.Must(t, err)
		return os.WriteFile(name, bytes.ReplaceAll(text, []byte(`"`+field+`":`), []byte(`"unknown":`)), 0o600)
	}))
}
