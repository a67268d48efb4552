//go:build linux

package workerd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
)

// A worker that is rolled back to an earlier release refuses to start on a file of the later
// release. It says why, and leaves the file as it is.
func TestFileOfALaterReleaseStopsTheWorker(t *testing.T) {
	for name, content := range map[string]string{
		"journal":               "weir worker journal 2\nrecords of another kind",
		statedir.ClusterFile:    `{"version": 2, "cluster_id": ["other"], "addresses": {}}`,
		statedir.CacheHintsFile: `{"version": 3, "hints": {"other": 1}}`,
		"spool/version":         "2\n",
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			path := filepath.Join(b.config().StateDir, name)
			testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
			testenv.Must(t, os.WriteFile(path, []byte(content), 0o600))
			_, err := Open(b.config(), scripted(b.script), hclog.NewNullLogger())
			newer, ok := errors.AsType[*dataformat.NewerError](err)
			if !ok || newer.Path != path || newer.Found <= newer.Known || !strings.Contains(err.Error(), "start the weir release that wrote it") {
				t.Errorf("opened: %v", err)
			}
			if after, err := os.ReadFile(path); err != nil || string(after) != content {
				t.Errorf("the file has %q now (%v)", after, err)
			}
		})
	}
}

// Files of releases that wrote no version numbers are read completely, as version 1.
func TestFilesWithoutAVersionAreOfTheFirst(t *testing.T) {
	b := newFixture(t)
	dir := b.config().StateDir
	testenv.Must(t, os.MkdirAll(dir, 0o700))
	for name, content := range map[string]string{
		statedir.ClusterFile:    `{"cluster_id": "c1", "addresses": ["10.0.0.1:7600"]}`,
		statedir.CacheHintsFile: `[{"hint":"x","lease":7,"kind":"command","name":"r","gone":true}]`,
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	w, err := Open(b.config(), scripted(b.script), hclog.NewNullLogger())
	testenv.Must(t, err)
	defer w.close()
	if c := w.state.Cluster; c.ID != "c1" || len(c.Addresses) != 1 {
		t.Errorf("cluster %+v", c)
	}
	if gone := w.cacheHints.Pruned(10); len(gone) != 1 || gone[0].Hint != "x" || gone[0].Lease != 7 {
		t.Errorf("pruned hints %v", gone)
	}
}
