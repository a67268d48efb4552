//go:build linux

package workerd

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
)

func TestDamagedFilesDoNotStopAWorker(t *testing.T) {
	b := newFixture(t)
	dir := b.config().StateDir
	b.start()
	b.until("the cluster's addresses", func() bool {
		_, err := os.Stat(filepath.Join(dir, statedir.ClusterFile))
		return err == nil
	})
	b.worker.Stop()
	testenv.Must(t, b.stopped())
	files := map[string][]byte{
		filepath.Join(dir, statedir.CacheHintsFile):  []byte(`{"version": 2, "hints": []}`),
		filepath.Join(dir, statedir.UpdateErrorFile): []byte("exit status 1"),
	}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files[path], err = os.ReadFile(path)
		}
		return err
	})
	testenv.Must(t, err)
	for path, whole := range files {
		for name, content := range map[string][]byte{"empty": nil, "half written": whole[:len(whole)/2], "zeros": make([]byte, len(whole))} {
			testenv.Must(t, os.WriteFile(path, content, 0o600))
			w, err := Open(b.config(), scripted(b.script), hclog.NewNullLogger())
			if err != nil {
				t.Fatalf("%s is %s: %v", path, name, err)
			}
			w.close()
		}
	}
}
