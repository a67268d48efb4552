//go:build linux

package obuilder

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// scanExample scans two directories, three files and a link, beside a file that is excluded.
func scanExample(t *testing.T) *manifest {
	dir := t.TempDir()
	testenv.Must(t, errors.Join(
		os.Mkdir(filepath.Join(dir, "bin"), 0o755),
		os.WriteFile(filepath.Join(dir, "bin/run"), []byte("true\n"), 0o755),
		os.WriteFile(filepath.Join(dir, "empty"), nil, 0o644),
		os.WriteFile(filepath.Join(dir, "large"), make([]byte, 8193), 0o644),
		os.WriteFile(filepath.Join(dir, "excluded"), make([]byte, 1<<16), 0o644),
		os.Symlink("large", filepath.Join(dir, "link")),
	))
	m, err := scanSources(dir, spec.Copy{Sources: []string{"."}, Exclude: []string{"excluded"}})
	testenv.Must(t, err)
	return m
}

// A worker finds the copies that release 0.11.0 has stored, by their files and by their engine.CopyKey.
func TestIDsOfCopiesAreThoseOfTheRelease(t *testing.T) {
	input := copyInput{Base: "base", Dest: "/src/", User: spec.User{UID: 1000, GID: 100}}
	if id := engine.ComputeIDWithEncoded("copy", input, scanExample(t).encoded); id != "309fe011a5d7cd8f2627ee93add54d18ca73a6c71f750aa6e615246cd295bcb3" {
		t.Errorf("the id is %s", id)
	}
	if key, _ := new(build).copyKeyOf(spec.Copy{}, input); key.Target != "fc9e99811743908ace26282b9ccc063a784599843ef801c9d0f2e647b095e05f" {
		t.Errorf("the key's target is %s", key.Target)
	}
}

func TestScanMeasuresTheCopy(t *testing.T) {
	if size, want := scanExample(t).size, (diskspace.Amount{Bytes: 7 * 4096, Inodes: 6}); size != want {
		t.Errorf("the size is %+v, want %+v", size, want)
	}
}
