//go:build unix && !quick

package artifacts

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
)

func TestPackRefusesLinkToFileOfAnotherUser(t *testing.T) {
	testenv.NeedRoot(t)
	const nobody = 65534
	dir, secret := t.TempDir(), filepath.Join(t.TempDir(), "secret")
	own := filepath.Join(dir, "own")
	err := errors.Join(os.WriteFile(secret, []byte("x"), 0o600), os.Link(secret, filepath.Join(dir, "linked")),
		os.WriteFile(own, []byte("y"), 0o600), os.Chown(own, nobody, nobody), os.Chown(dir, nobody, nobody))
	root, openErr := os.OpenRoot(dir)
	scratch, makeErr := osfile.CreateNameless(t.TempDir(), "scratch-")
	if err := errors.Join(err, openErr, makeErr); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	defer scratch.Close()
	for name, isRefused := range map[string]bool{"own": false, "linked": true} {
		selection, err := bundle.Match(root, []string{name}, bundle.Limits{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = bundle.Pack(t.Context(), root, selection, scratch, bundle.PackOptions{CheckFile: refuseOtherOwners(root)})
		if isRefused != (err != nil) || (isRefused && !strings.Contains(err.Error(), "another user")) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
