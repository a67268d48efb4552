//go:build unix

package statedir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestStateDirectoryThatOthersCanReachIsRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	testenv.Must(t, os.Mkdir(dir, 0o700))
	testenv.Must(t, os.Chmod(dir, 0o750))
	if _, err := Open(dir, nil, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "chmod 700") {
		t.Errorf("opened: %v", err)
	}
}
