//go:build linux

package engines

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd"
)

func TestWorkDirectoryCannotBeShared(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	work := t.TempDir()
	var first, second Engines
	defer second.Close()
	claim := func(x *Engines) error { return x.claimDirectories(workerd.Env{StateDir: t.TempDir(), WorkDir: work}) }
	testenv.Must(t, claim(&first))
	if err := claim(&second); err == nil || !strings.Contains(err.Error(), "another worker is using") {
		t.Errorf("the second worker: %v", err)
	}
	first.Close()
	if err := claim(&second); err != nil {
		t.Errorf("after the first has ended: %v", err)
	}
}
