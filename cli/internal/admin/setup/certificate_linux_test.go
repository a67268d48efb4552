package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// installLikeUutils defines a shell function install that fails if its target exists. The uutils
// install of Ubuntu 25.10 does that when its source is a pipe.
const installLikeUutils = `install() { for target; do :; done; [ ! -e "$target" ] && command install "$@"; }
`

func TestReplacePairAfterACrash(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"node-key.pem", "node.pem", "node-key.pem.new", "node.pem.new"} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("old"), 0o600))
	}
	shell := exec.CommandContext(t.Context(), "sh", "-ec", installLikeUutils+replacePair)
	shell.Env = append(os.Environ(), "dir="+dir, "key=new key", "certificate=new certificate")
	if said, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	for name, want := range map[string]string{"node-key.pem": "new key", "node.pem": "new certificate"} {
		if text, err := os.ReadFile(filepath.Join(dir, name)); string(text) != want {
			t.Errorf("%s has %q, %v", name, text, err)
		}
	}
}
