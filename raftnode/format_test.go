package raftnode

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A node that was rolled back to an earlier release refuses a newer data directory and names the
// release that it needs. It does so whatever the stores contain, and leaves them unchanged.
func TestDataDirOfALaterReleaseIsRefused(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.propose("a")
	n := c.nodes[0]
	must(t, n.shutdown())
	marker, log := filepath.Join(n.dir, "format"), filepath.Join(n.dir, "log.db")
	kept, err := os.ReadFile(log)
	must(t, err)
	must(t, os.WriteFile(log, []byte("a store of another kind"), 0o600))
	for content, want := range map[string]string{
		"3 v9.1.0\n": "start weir v9.1.0, or a later one",
		"4\n":        "start the weir release that wrote it",
		"x":          "is not a format version",
	} {
		must(t, os.WriteFile(marker, []byte(content), 0o600))
		if err := n.tryStart(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), n.dir) {
			t.Errorf("format %q: %v, want %q", content, err, want)
		}
	}
	must(t, os.WriteFile(log, kept, 0o600))
	must(t, os.Remove(marker)) // releases from before the format marker leave no such file
	n.start()
	c.converge("a")
	if b, err := os.ReadFile(marker); err != nil || string(b) != "1\n" {
		t.Fatalf("the directory is marked %q, %v", b, err)
	}
}
