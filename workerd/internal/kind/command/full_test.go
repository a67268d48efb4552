//go:build linux

package command

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/supervise"
)

// A job that fails on a full disk reports that, and its space is freed for the next job.
func TestFullDisk(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		if err := errors.Join(os.Chmod(dir, 0o711), os.Chmod(filepath.Dir(dir), 0o711)); err != nil {
			t.Fatal(err)
		}
		r := &supervise.Runner{Mode: modes()[0]}
		t.Cleanup(r.Close)
		e := newExecutor(t, r, func(c *Config) { c.WorkDir = filepath.Join(dir, "work") })
		if o, log := run(t, e, script("head -c 8000000 /dev/zero > big")); !strings.Contains(o.Message, "exited with code 1; the disk of "+dir) {
			t.Errorf("%v, log %q", o, log)
		}
		if o, log := run(t, e, script("exit 3")); o.Message != "the program exited with code 3" {
			t.Errorf("with room: %v, log %q", o, log)
		}
	})
}
