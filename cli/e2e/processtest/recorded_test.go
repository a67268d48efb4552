//go:build linux

package processtest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// unpackCluster returns a cluster, not yet started, on a recording that testdata/README.md describes.
// The nodes' addresses are fixed, so a recording can serve only one test at a time.
func unpackCluster(t *testing.T, name string) (_ weirtest.Fixture, recordedAt time.Time) {
	t.Helper()
	dir := filepath.Join(weirtest.PublicDir(t), name)
	recordedAt = weirtest.UnpackRecording(t, "testdata/"+name+".tar.zst", dir)
	admin, err := capability.Load(filepath.Join(dir, "admin.cap"))
	testenv.Must(t, err)
	cluster := &local.Cluster{Admin: admin, Config: local.Config{Dir: dir, Binary: weirtest.Program(t), Profile: "default"}}
	for i, address := range slices.Sorted(slices.Values(admin.Addrs())) {
		node := fmt.Sprint("n", i+1)
		cluster.Nodes = append(cluster.Nodes, &local.Node{Name: node, Address: address, Dir: filepath.Join(dir, node)})
	}
	return weirtest.Adopt(t, cluster), recordedAt
}

// startRecordedCluster starts the only node of a recording. The node keeps the real clock, because it would
// refuse the request keys of clients whose clocks are far ahead. So the recorded jobs and files may have expired.
func startRecordedCluster(t *testing.T, name string) weirtest.Fixture {
	t.Helper()
	f, _ := unpackCluster(t, name)
	f.RestartNode(f.Nodes[0])
	return f
}

// Three nodes and a worker of release 0.4.0 were killed while jobs ran, and start again with today's
// program. The Raft logs are compacted, n3 is behind, and the worker has a result that it has not delivered.
func TestRecordedNodes(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	f, recordedAt := unpackCluster(t, "nodes-0.4.0")
	f.Binary = shiftedNodeProgram(t)
	f.Command = []string{"--clock-shift", shiftToJustAfter(recordedAt)}
	f.NodeFlags = map[string][]string{"n2": {"--log-store", "wal"}}
	for i := range f.Nodes {
		f.Must(f.StartNode(i))
	}
	f.Binary = weirtest.Program(t)
	w := newWorld(t, f)
	for _, n := range w.Nodes {
		w.WaitUntil(n.Name+" to have today's feature level", func() bool { return w.NodeStatus(n).GetAgreedLevel() == fsm.FeatureLevel })
		if !strings.Contains(nodeLog(n), "state restored from a snapshot") {
			t.Errorf("%s did not read its snapshot", n.Name)
		}
	}
	w.worker("p", "w1", w.Path("worker.cap"), 3)
	for id, want := range map[uint64]struct {
		attempts int
		logEnd   string
	}{
		1: {1, "999\n1000\n"},    // only the snapshots have this job
		2: {1, "1999\n2000\n"},   // only the Raft logs have this job
		3: {2, "attempt 2\n"},    // was running
		4: {2, "attempt 2\n"},    // was running
		5: {1, "ended unseen\n"}, // ended while the nodes were down
		6: {1, "waited\n"},       // was waiting
	} {
		j := w.waitForJob(id)
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != want.attempts {
			t.Errorf("job %d should have succeeded in attempt %d: %v", id, want.attempts, j)
		}
		if log := w.ok(w.Path("ci.cap"), "logs", "-f", fmt.Sprint(id)); !strings.HasSuffix(log, want.logEnd+"Job succeeded\n") {
			t.Errorf("the log of job %d does not end with %q:\n%s", id, want.logEnd, log)
		}
	}
}

// A worker and a client of release 0.5.0 have left caches, a workspace and the client's memory of
// its uploads. Today's programs go on with all of them.
func TestRecordedCachesAndWorkspace(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	w := newWorld(t, startRecordedCluster(t, "worker-0.5.0"))
	w.makeCachesFresh()
	// The names of caches and workspaces depend on their paths, and the recording was made in /srv.
	atRecordedPath := []string{"unshare", "--mount", "sh", "-ec", `mount --bind "$0" /srv; exec "$@"`, w.Dir}
	w.startWorker(atRecordedPath, "p", "w1", w.Path("worker.cap"), 2, "--state-dir", "/srv/w1/state", "--obuilder-min-free", "0")
	w.WaitForWorker("p", "w1")
	runClient := func(script string) answer {
		argv := append(slices.Clone(atRecordedPath), "sh", "-ec", "cd /srv; export XDG_CACHE_HOME=/srv/user-cache; "+script)
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(w.program)+":"+os.Getenv("PATH"))
		return w.launch(cmd, w.Path("ci.cap")).wait()
	}

	w.checkAnswer(runClient(`echo second >source/edited
		weir submit --pool p --upload source --cache build --cache '~/.cache' -- sh -ec 'cat edited build/object ~/.cache/module; wc -l <numbers'`),
		0, "\nsecond\nobject\nmodule\n1000\n")
	w.checkAnswer(runClient(`cd project; echo second >edited; rm removed
		weir exec --pool p -- sh -ec 'cat edited generated output ~/note; git log --format=%s; [ ! -e removed ]'`),
		0, "second\nwritten back\nonly on the worker\nin the home\nfirst\n")
}

// makeCachesFresh marks what the recorded client and worker keep as used just now. Otherwise it would
// expire by their clocks.
func (w *world) makeCachesFresh() {
	weirtest.MustRun(w.t, exec.Command("find", w.Path("user-cache"), "-exec", "touch", "{}", "+"))
	records, err := filepath.Glob(w.Path("w1/state-work/weir-files/*/copy.json"))
	w.Must(err)
	for _, file := range records {
		text, err := os.ReadFile(file)
		w.Must(err)
		var record map[string]json.RawMessage
		w.Must(json.Unmarshal(text, &record))
		record["used"], err = json.Marshal(time.Now())
		w.Must(err)
		text, err = json.Marshal(record)
		w.Must(err)
		w.Must(os.WriteFile(file, text, 0o600))
	}
}
