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
	w.ok(w.AdminFile, "pool", "pause", "support", "--reason", "use "+planted.Reveal())
	for _, file := range []string{w.AdminFile, w.Path("support-worker.cap")} {
		c, err := capability.Load(file)
		w.Must(err)
		search.addValue("the token of "+file, c.Token().Reveal())
	}
	for _, n := range w.Nodes {
		key, err := os.ReadFile(filepath.Join(n.TLSDir(), "node-key.pem"))
		w.Must(err)
		search.addValue("the key of "+n.Name, strings.Split(string(key), "\n")[1])
	}

	leader, followers := w.FindLeader()
	follow := w.startWeir(w.AdminFile, "monitor", "-f")
	w.WaitUntil("the leader's line", func() bool { return follow.out.Contains(leader.Name + " INFO  weir.raft: leading") })
	dead := followers[0]
	w.killNode(dead)
	file := filepath.Join(w.shared, "debug.tar.gz")
	if a := w.weir(w.AdminFile, "debug", "--file", file); a.Code != 0 || !strings.Contains(a.Err, "not in it: node "+dead.Name) {
		w.t.Errorf("debug: exit code %d, %s", a.Code, a.Err)
	}
	files := w.readArchive(file)
	for name, text := range files {
		search.searchText(name, []byte(text))
	}
	for secret := range search.found {
		w.t.Error(secret)
	}
	for name, part := range map[string]string{
		"summary.txt":                                        "Missing: node " + dead.Name,
		"status.txt":                                         "no answer",
		"pools.json":                                         "use wt1_HIDDEN",
		"workers.json":                                       "{",
		"nodes/" + leader.Name + "/log.txt":                  "leading",
		"nodes/" + leader.Name + "/metrics.txt":              "weir_raft_term",
		"nodes/" + leader.Name + "/goroutines.txt":           "raft",
		"nodes/" + leader.Name + "/leaked-goroutines.txt":    "goroutineleak profile: total 0\n",
		"nodes/" + followers[1].Name + "/configuration.yaml": "data-dir: " + followers[1].DataDir(),
	} {
		if !strings.Contains(files[name], part) {
			w.t.Errorf("%s does not have %q: %.300s", name, part, files[name])
		}
	}

	seen := strings.Count(follow.out.String(), dead.Name+" INFO  weir: node starting")
	w.RestartNode(dead)
	w.WaitUntil("its new lines", func() bool {
		return strings.Count(follow.out.String(), dead.Name+" INFO  weir: node starting") == seen+1
	})
	if out := w.ok(w.AdminFile, "monitor", dead.Name, "--level",
		"info"); strings.Contains(out, " "+leader.Name+" INFO ") || !strings.Contains(out, "node starting") {
		w.t.Errorf("the log of %s alone:\n%s", dead.Name, out)
	}
	w.checkRefused(w.weir(w.createClient("nosy"), "monitor", "-f"), 4, "operator")
	w.checkRefused(w.weir(w.AdminFile, "monitor", "n9"), 4, "the nodes are n1, n2, n3")
}

// readArchive returns the files of an archive, without the directory that all are in.
func (w *world) readArchive(file string) map[string]string {
	w.t.Helper()
	f, err := os.Open(file)
	w.Must(err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	w.Must(err)
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		w.Must(err)
		text, err := io.ReadAll(r)
		w.Must(err)
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = string(text)
	}
}
