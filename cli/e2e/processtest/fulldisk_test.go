//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// smallWorker is the only worker of its pool, with a disk of 64 MiB.
type smallWorker struct {
	*world
	pool, capFile string
}

func (w *world) startSmallWorker(t *testing.T, pool, capFile string, config *pb.PoolConfig) smallWorker {
	w = w.forSubtest(t)
	disk := newSmallDisk(t, w.Path(pool+"-disk", "work"), 64)
	w.Must(os.Chmod(disk.dir, 0o755))
	worker := w.worker(pool, pool, w.createPool(pool, config), 1, "--work-dir", filepath.Join(disk.dir, "jobs"), "--min-free", "0")
	t.Cleanup(func() { w.Must(worker.Stop()) })
	return smallWorker{w, pool, capFile}
}

// useCache runs a job that leaves a cache of 20 MiB on the worker, and reports whether the worker
// already had that cache.
func (w smallWorker) useCache(key string) bool {
	w.t.Helper()
	script := fmt.Sprintf("[ -e ~/c/f ] || head -c %d /dev/zero >~/c/f", 20<<20)
	out := w.ok(w.capFile, "submit", "--pool", w.pool, "--cache", "~/c", "--cache-key", key, "--", "sh", "-c", script)
	return strings.Contains(out, "kept on this worker")
}

// checkRuns submits a script, and checks its exit code and how many times it ran.
func (w smallWorker) checkRuns(script string, code, runs int, flags ...string) {
	w.t.Helper()
	args := append(append([]string{"submit", "--pool", w.pool}, flags...), "--", "sh", "-c", "echo begins; "+script)
	if a := w.weir(w.capFile, args...); a.Code != code || strings.Count(a.Out, "begins\n") != runs {
		w.t.Errorf("%s: exit code %d, want %d after %d runs\n%s%s", script, a.Code, code, runs, a.Out, a.Err)
	}
}

func writeScript(mebibytes int) string {
	return fmt.Sprintf("head -c %d /dev/zero >big", mebibytes<<20)
}

func TestFullWorkerDiskHealsItself(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	cluster := start(t, local.Config{Nodes: 1, Dir: weirtest.PublicDir(t)})
	capFile := cluster.createClient("tests")

	t.Run("a build that fits runs again", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "fits", capFile, nil)
		w.useCache("a")
		w.useCache("b")
		w.checkRuns("echo No space left on device; exit 1", 1, 1)
		w.checkRuns(writeScript(40)+" || { sleep 1; rm big; exit 1; }; echo made >out", 0, 2, "--artifact", "out", "--require-artifacts")
	})
	t.Run("the repeat is an attempt of its own", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "again", capFile, nil)
		w.useCache("a")
		a := w.weir(capFile, "submit", "--pool", w.pool, "--", "sh", "-c", "echo attempt $WEIR_ATTEMPT; "+writeScript(50))
		const earlier = "attempt 1 had failed on again (full disk)\n"
		if !strings.Contains(a.Out, "attempt 2\n") || !strings.HasSuffix(a.Out, earlier) || !strings.HasSuffix(a.Err, earlier) {
			t.Errorf("exit code %d\n%s%s", a.Code, a.Out, a.Err)
		}
	})
	t.Run("a build that does not complain only gets room", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "silent", capFile, nil)
		w.useCache("a")
		w.checkRuns(writeScript(50)+" 2>/dev/null", 1, 1)
		w.checkRuns(writeScript(50), 0, 1)
	})
	t.Run("a build that fills any disk empties the caches once", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "fills", capFile, nil)
		w.useCache("a")
		w.checkRuns(writeScript(100), 1, 3) // again after the pruning, and once more for lack of room
		w.useCache("b")
		w.checkRuns(writeScript(100), 1, 2)
		if !w.useCache("b") {
			t.Error("the second build has removed the cache too")
		}
	})
	t.Run("a worker that has never had a cache", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "new", capFile, nil)
		w.checkRuns(writeScript(100), 1, 2) // once more for lack of room
	})
	t.Run("a pool with one attempt", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "once", capFile, &pb.PoolConfig{Attempts: 1})
		w.useCache("a")
		w.checkRuns(writeScript(50), 1, 1)
		w.checkRuns(writeScript(50), 0, 1)
	})
	t.Run("a job that a person may have typed into", func(t *testing.T) {
		w := cluster.startSmallWorker(t, "typed", capFile, nil)
		w.useCache("a")
		w.checkRuns(writeScript(50), 1, 1, "--allow-shell")
	})
}
