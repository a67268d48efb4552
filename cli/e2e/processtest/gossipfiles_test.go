//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/raftnode"
)

// A cluster without a gossip key, as from release 0.1.0, gets one and rotates it.
func TestGossipKeyFilesFollowTheNodes(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	free, err := local.FreePorts("127.0.0.1", 1)
	w := start(t, local.Config{Nodes: 1, NodeFlags: map[string][]string{"n1": {"--gossip-listen", free[0]}}})
	dir, node := t.TempDir(), w.Nodes[0]
	w.Must(errors.Join(err, w.CA.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem"))))
	w.ok("", "tls", "cert", "create", "--dir", dir, "--name", "n1", "--host", "127.0.0.1")
	w.ok("", "tls", "cert", "create", "--dir", dir, "--name", "n1", "--host", "127.0.0.1", "--out", node.TLSDir())
	keys := func(change, arg string) { w.ok(w.AdminFile, "gossip", "keys", change, arg, "--dir", dir) }
	idIn := func(path ...string) string {
		key, err := raftnode.ReadGossipKey(filepath.Join(path...))
		w.Must(err)
		return gossipkey.ID(key)
	}
	allHave := func(id string) {
		t.Helper()
		for _, d := range []string{dir, filepath.Join(dir, "n1"), node.TLSDir()} {
			if got := idIn(d, "gossip.key"); got != id {
				t.Errorf("%s has key %s, want %s", d, got, id)
			}
		}
		w.WaitUntil("n1 to use "+id, func() bool {
			return strings.Contains(strings.Join(strings.Fields(w.weir(w.AdminFile, "gossip", "keys", "list").Out), " "), fmt.Sprint("n1 ", id))
		})
	}
	first, second := filepath.Join(t.TempDir(), "first.key"), filepath.Join(t.TempDir(), "second.key")
	keys("add", first)
	w.killNode(node)
	w.RestartNode(node)
	allHave(idIn(first))
	keys("add", second)
	allHave(idIn(first))
	for _, file := range []string{second, first, second} {
		keys("use", idIn(file))
		allHave(idIn(file))
	}
	keys("remove", idIn(first))
	allHave(idIn(second))
	if _, err := os.Stat(filepath.Join(dir, "spare-gossip.key")); err == nil {
		t.Error("the old key is still in the CA's directory")
	}
}
