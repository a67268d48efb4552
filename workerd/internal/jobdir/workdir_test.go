//go:build linux

package jobdir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/misconfig"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openWorkDir opens a work directory as a worker that runs commands and Dockerfiles does.
func openWorkDir(dir string) error {
	if err := ClaimWorkDir(dir); err != nil {
		return err
	}
	if _, err := Open(Settings{WorkDir: filepath.Join(dir, "docker")}, BuildContext); err != nil {
		return err
	}
	return RemoveAttempts(dir)
}

func TestWorkDirLosesOnlyAttempts(t *testing.T) {
	for name, c := range map[string]struct {
		mode       os.FileMode
		kept, gone string // files that must remain, and files that must be removed
		refused    bool
	}{
		"fresh disk":              {mode: 0o755, kept: "lost+found/1"},
		"somebody's disk":         {mode: 0o755, kept: "docker/volumes/db", refused: true},
		"somebody's attempts":     {mode: 0o711, kept: "attempt-1/thesis", refused: true},
		"crashed release":         {mode: 0o755, gone: "attempt-7/checkout/f docker/attempt-8/scratch-engine/f"},
		"job wrote beside":        {mode: 0o711, gone: "attempt-7/checkout/f attempt-7/home/f attempt-7/build/f"},
		"release on shared disk":  {mode: 0o711, kept: "photos/1 attempt-notes/1 sandbox/thesis/1", gone: "attempt-7/tmp/f"},
		"volumes beside attempts": {mode: 0o755, kept: "docker/volumes/db", gone: "docker/attempt-8/checkout/f"},
		"volumes in a release's":  {mode: 0o711, kept: "docker/volumes/db", refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.Chmod(dir, c.mode))
			for file := range strings.FieldsSeq(c.kept + " " + c.gone) {
				must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o750))
				must(t, os.WriteFile(filepath.Join(dir, file), nil, 0o600))
			}
			if strings.Contains(c.gone, "docker/") {
				must(t, os.Chmod(filepath.Join(dir, "docker"), traverseOnlyMode))
			}
			for range 2 {
				if err := openWorkDir(dir); (err != nil) != c.refused || (err != nil && !misconfig.Is(err)) {
					t.Errorf("have %v, want refused: %t", err, c.refused)
				}
			}
			for file := range strings.FieldsSeq(c.kept + " " + c.gone) {
				if _, err := os.Stat(filepath.Join(dir, file)); (err == nil) != strings.Contains(c.kept, file) {
					t.Errorf("%s is there: %t", file, err == nil)
				}
			}
		})
	}
}

func TestOpenRefusesSymbolicLink(t *testing.T) {
	link := filepath.Join(t.TempDir(), "docker")
	must(t, os.Symlink(t.TempDir(), link))
	if _, err := Open(Settings{WorkDir: link}, BuildContext); !misconfig.Is(err) {
		t.Errorf("have %v, want a refusal", err)
	}
}

// Operators delete the work directory to make room.
func TestAttemptMakesTheDeletedWorkDirAgain(t *testing.T) {
	t.Parallel()
	for use, name := range map[Use]string{Host: "", Container: "sandbox"} {
		dir := filepath.Join(t.TempDir(), "work")
		area, err := Open(Settings{WorkDir: filepath.Join(dir, name)}, use)
		must(t, err)
		must(t, os.RemoveAll(dir))
		attempt, err := area.newAttempt(executor.Task{Lease: 1}, nil, nil)
		must(t, err)
		must(t, attempt.makeDirs())
		if !hasTraverseOnlyMode(dir) || !hasTraverseOnlyMode(area.WorkDir) {
			t.Errorf("%s has not got its mode back", area.WorkDir)
		}
	}
}
