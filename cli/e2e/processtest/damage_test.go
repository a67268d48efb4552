//go:build linux

package processtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// damage is one way to corrupt a stopped node's data.
type damage struct {
	name string
	do   func(t *testing.T, data string)
	file string // the file that the node's error must name
}

// TestDamagedStores starts a node on corrupted stores. It must say which file is damaged and what to do, and
// must neither panic nor carry on as if nothing were wrong.
func TestDamagedStores(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	shared := []damage{
		{"stable store cut off", truncateToThird("stable.db"), "stable.db"},
		{"stable store overwritten", overwriteBytes("stable.db", 0, 1<<20), "stable.db"},
		{"stable store gone", removeFiles("stable.db"), "stable.db"},
		{"node id", overwriteBytes("node-id", 0, 8), "node-id"},
		{"node id gone", removeFiles("node-id"), "node-id"},
		{"cluster id", overwriteBytes("cluster-id", 0, 8), "cluster-id"},
	}
	for store, damages := range map[string][]damage{
		"bolt": append([]damage{
			{"log cut off", truncateToThird("log.db"), "log.db"},
			{"both heads of the log", overwriteBytes("log.db", 0, 8192), "log.db"},
			{"all of the log but its heads", overwriteBytes("log.db", 8192, 1<<30), "log.db"},
			{"log emptied", truncateFiles("log.db", 0), "log.db"},
			{"log gone", removeFiles("log.db"), "log.db"},
		}, shared...),
		"wal": append([]damage{
			{"segment overwritten", overwriteBytes("log/*.wal", 0, 1<<20), "log"},
			{"middle of a segment", overwriteBytes("log/*.wal", 2000, 200), "log"},
			{"segment cut off", truncateFiles("log/*.wal", 1000), "log"},
			{"segment gone", removeFiles("log/*.wal"), "log"},
			{"meta store overwritten", overwriteBytes("log/wal-meta.db", 0, 1<<20), "log"},
			{"meta store cut off", truncateToThird("log/wal-meta.db"), "log"},
			{"log gone", removeFiles("log"), "log"},
		}, shared...),
	} {
		t.Run(store, func(t *testing.T) {
			w := start(t, local.Config{Nodes: 1, LogStore: store})
			node := w.Nodes[0]
			for i := range 50 {
				w.createPool(fmt.Sprint("pool-", i), nil)
			}
			w.Must(node.Process.Stop())
			node.Process = nil
			for _, d := range damages {
				t.Run(strings.ReplaceAll(d.name, " ", "-"), func(t *testing.T) { startDamaged(t, w, node, d) })
			}
			// Only copies were damaged, so the original node must still have all its pools.
			w.RestartNode(node)
			if out := w.ok(w.AdminFile, "pool", "list"); strings.Count(out, "pool-") != 50 {
				t.Errorf("pools after a restart: %s", out)
			}
		})
	}
}

// startDamaged copies the node's data, damages the copy, and checks that a node refuses to start on
// it.
func startDamaged(t *testing.T, w *world, node *local.Node, d damage) {
	data := w.Path("damaged", t.Name())
	w.Must(os.MkdirAll(filepath.Dir(data), 0o700))
	w.Must(exec.Command("cp", "-a", node.DataDir(), data).Run())
	d.do(t, data)
	own := w.forSubtest(t)
	c := own.startWeir("", "server", "--name", node.Name, "--data-dir", data, "--listen", node.Address, "--http-listen", "",
		"--tls-dir", node.TLSDir(), "--bootstrap-expect", "1", "--profile", "local", "--log-store", w.LogStore)
	own.WaitUntil("the node to end, or to go on", func() bool { return c.hasExited() || c.err.Contains("entering follower state") })
	_ = c.cmd.Process.Signal(syscall.SIGTERM) // in case the node wrongly keeps running
	a := c.wait()
	last := a.Err[strings.LastIndex(strings.TrimSpace(a.Err), "\n")+1:]
	t.Logf("exit code %d: %s", a.Code, strings.TrimSpace(last))
	// The cluster has only this node, so the advice must be to restore a backup.
	isAdvised := strings.Contains(last, "weir server reset") && strings.Contains(last, "restore a backup")
	if a.Code != 7 || !strings.HasPrefix(last, "weir: ") || !strings.Contains(last, filepath.Join(data, d.file)) || !isAdvised {
		t.Errorf("exit code %d, and not a line with the file and what to do: %s", a.Code, a.Err)
	}
	for _, word := range []string{"panic", "goroutine ", "SIGSEGV", "SIGBUS"} {
		if strings.Contains(a.Err, word) {
			t.Errorf("it says %q: %s", word, a.Err)
		}
	}
}

func globOne(t *testing.T, data, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(data, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s: %v, %v", pattern, found, err)
	}
	return found[0]
}

func truncateFiles(pattern string, size int64) func(*testing.T, string) {
	return func(t *testing.T, data string) {
		testenv.Must(t, os.Truncate(globOne(t, data, pattern), size))
	}
}

// truncateToThird returns a function that truncates the matching file to its first third.
func truncateToThird(pattern string) func(*testing.T, string) {
	return func(t *testing.T, data string) {
		file := globOne(t, data, pattern)
		info, err := os.Stat(file)
		testenv.Must(t, err)
		truncateFiles(pattern, info.Size()/3)(t, data)
	}
}

// overwriteBytes returns a function that overwrites size bytes of the matching file, without
// extending the file.
func overwriteBytes(pattern string, from, size int) func(*testing.T, string) {
	return func(t *testing.T, data string) {
		file := globOne(t, data, pattern)
		content, err := os.ReadFile(file)
		testenv.Must(t, err)
		to := min(from+size, len(content))
		copy(content[from:to], bytes.Repeat([]byte("damaged "), (to-from)/8+1))
		testenv.Must(t, os.WriteFile(file, content, 0o600))
	}
}

func removeFiles(pattern string) func(*testing.T, string) {
	return func(t *testing.T, data string) {
		testenv.Must(t, os.RemoveAll(globOne(t, data, pattern)))
	}
}
