//go:build linux

package processtest

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
)

// testSupport: while a node is down, operators read the nodes' own logs remotely and make an archive for a
// support request. It contains no secret, not even one that a user put into a reason.
func testSupport(w *world) {
	search, planted := newSecretSearch(), capability.NewToken()
	search.addValue("a token in a reason", planted.Reveal())
	w.createPool("support", nil)
	w.ok(w.adminAt, "pool", "pause", "support", "--reason", "use "+planted.Reveal())
	for _, file := range []string{w.adminAt, filepath.Join(w.cluster.Dir, "support-worker.cap")} {
		c, err := capability.Load(file)
		w.must(err)
		search.addValue("the token of "+file, c.Token().Reveal())
	}
	for _, n := range w.cluster.Nodes {
		key, err := os.ReadFile(filepath.Join(n.TLSDir(), "node-key.pem"))
		w.must(err)
		search.addValue("the key of "+n.Name, strings.Split(string(key), "\n")[1])
	}

	leader, followers := w.leader()
	follow := w.startWeir(w.adminAt, "monitor", "-f")
	w.waitUntil("the leader's line", func() bool { return follow.out.has(leader.Name + " INFO  weir.raft: leading") })
	dead := followers[0]
	w.killNode(dead)
	file := filepath.Join(w.shared, "debug.tar.gz")
	if a := w.weir(w.adminAt, "debug", "--file", file); a.code != 0 || !strings.Contains(a.err, "not in it: node "+dead.Name) {
		w.t.Errorf("debug: exit code %d, %s", a.code, a.err)
	}
	files := w.readArchive(file)
	for name, text := range files {
		search.searchText(name, []byte(text))
	}
	for secret := range search.found {
		w.t.Error(secret)
	}
	for name, part := range map[string]string{
		"summary.txt": "Missing: node " + dead.Name, "status.txt": "no answer", "pools.json": "use wt1_HIDDEN", "workers.json": "{",
		"nodes/" + leader.Name + "/log.txt": "leading", "nodes/" + leader.Name + "/metrics.txt": "weir_raft_term", "nodes/" + leader.Name + "/goroutines.txt": "raft",
		"nodes/" + followers[1].Name + "/configuration.yaml": "data-dir: " + followers[1].DataDir(),
	} {
		if !strings.Contains(files[name], part) {
			w.t.Errorf("%s does not have %q: %.300s", name, part, files[name])
		}
	}

	seen := strings.Count(follow.out.String(), dead.Name+" INFO  weir: node starting")
	w.restartNode(dead)
	w.waitUntil("its new lines", func() bool {
		return strings.Count(follow.out.String(), dead.Name+" INFO  weir: node starting") == seen+1
	})
	if out := w.ok(w.adminAt, "monitor", dead.Name, "--level", "info"); strings.Contains(out, " "+leader.Name+" INFO ") || !strings.Contains(out, "node starting") {
		w.t.Errorf("the log of %s alone:\n%s", dead.Name, out)
	}
	w.checkRefused(w.weir(w.createClient("nosy"), "monitor", "-f"), 4, "operator")
	w.checkRefused(w.weir(w.adminAt, "monitor", "n9"), 4, "the nodes are n1, n2, n3")
}

// readArchive returns the files of an archive, without the directory that all are in.
func (w *world) readArchive(file string) map[string]string {
	w.t.Helper()
	f, err := os.Open(file)
	w.must(err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	w.must(err)
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		w.must(err)
		text, err := io.ReadAll(r)
		w.must(err)
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = string(text)
	}
}
