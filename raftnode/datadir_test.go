package raftnode

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestDataDirRefusals(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	for name, test := range map[string]struct {
		damage func(dir string) error
		want   string
	}{
		"node id lost":         {func(d string) error { return os.Remove(filepath.Join(d, "node-id")) }, "node-id is missing"},
		"cluster id lost":      {func(d string) error { return os.Remove(filepath.Join(d, "cluster-id")) }, "cluster-id is missing"},
		"node id scrambled":    {func(d string) error { return os.WriteFile(filepath.Join(d, "node-id"), []byte("x"), 0o600) }, "is not an id"},
		"log store cut off":    {func(d string) error { return os.Truncate(filepath.Join(d, "log.db"), 4096*2) }, "log.db"},
		"log store garbage":    {func(d string) error { return os.WriteFile(filepath.Join(d, "log.db"), make([]byte, 9000), 0o600) }, "damaged"},
		"stable store garbage": {func(d string) error { return os.WriteFile(filepath.Join(d, "stable.db"), make([]byte, 9000), 0o600) }, "damaged"},
		"log store emptied":    {func(d string) error { return os.Truncate(filepath.Join(d, "log.db"), 0) }, "had reached entry"},
		"stable store gone":    {func(d string) error { return os.Remove(filepath.Join(d, "stable.db")) }, "has no term"},
		"log store gone":       {func(d string) error { return os.Remove(filepath.Join(d, "log.db")) }, "had reached entry"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 1, nil)
			c.startAll()
			c.propose("a")
			must(t, c.nodes[0].shutdown())
			must(t, test.damage(c.nodes[0].dir))
			err := c.nodes[0].tryStart()
			if err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), c.nodes[0].dir) {
				t.Fatalf("%v, want %q and the file's path", err, test.want)
			}
		})
	}
}

// A node refuses to start with another kind of log store. It would begin a new log, and forget the
// entries that it has acknowledged.
func TestLogStoreKindCannotChange(t *testing.T) {
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		var other bool
		c := newTestCluster(t, 1, func(c *Config) {
			tune(c)
			if other {
				c.LogStore = map[string]string{Bolt: WAL, WAL: Bolt}[c.LogStore]
			}
		})
		c.startAll()
		c.leader()
		c.propose("acknowledged")
		n := c.nodes[0]
		must(t, n.shutdown())
		own := n.config().LogStore
		other = true
		if err := n.tryStart(); err == nil || !strings.Contains(err.Error(), "start the node with --log-store "+own) {
			t.Fatalf("started with another store: %v", err)
		}
		other = false
		n.start()
		c.converge("acknowledged")
	})
}
