//go:build linux

package processtest

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// TestReleasedData starts a node and a worker on data that each past release wrote, with both log
// stores. All data is still there, and the waiting jobs run. The same holds for an empty node that
// gets the release's backup. The node's clock is set to the time of the recording, so nothing expires.
func TestReleasedData(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w, program := start(t, local.Config{Nodes: 1}), shiftedNodeProgram(t)
	for _, r := range listReleasedData() {
		dir := w.Path("released-" + r.commit)
		recordedAt := weirtest.UnpackRecording(t, "testdata/released-"+r.commit+".tar.zst", dir)
		// The addresses are fixed, because the recorded capabilities name them.
		for store, address := range map[string]string{"bolt": "127.0.0.1:17310", "wal": "127.0.0.1:17320"} {
			if store == "bolt" && *weirtest.Arch == "riscv64" {
				continue // the bolt log store is not available on riscv64
			}
			t.Run(r.commit+"-"+store, func(t *testing.T) {
				n := releasedNode{world: w.forSubtest(t), want: r, nodeProgram: program,
					store: store, address: address, dir: filepath.Join(dir, store), recordedAt: recordedAt}
				n.checkDataDirectory()
				if r.hasBackup {
					n.checkBackup()
				}
			})
		}
	}
}

func listReleasedData() []releasedData {
	const logMD5 = "8e9edfb3df7ed1d2b2a951eec9693113"
	all := []releasedData{
		{commit: "42e8b8d", logMD5: "af54defae25c4a738ca827f87b7da5df",
			laterJobs: []string{"6 linux ci queued", "5 linux nightly queued", "4 linux nightly"},
			clients:   []string{"ci 20", "nightly 1"}, settings: "attempts=5 keep-jobs=500"},
		{commit: "4460b48", logMD5: logMD5, laterJobs: []string{"5 linux ci queued", "4 linux ci cancelled"},
			clients: []string{"ci 20 web", "nightly 2"}, settings: "attempts=5", hasBackup: true},
	}
	// The releases from 0.3.0 on have all recorded the same commands.
	for _, commit := range []string{
		"0915aba4", "c9380d14", "9374b162", "6ad59e5a", "72e4279b", "32415596", "da34fe3a", "40ee467a", "d7c02d7f", "bfaad1f5",
		"f5579e3d",
	} {
		all = append(all, releasedData{commit: commit, logMD5: logMD5,
			laterJobs: []string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			clients:   []string{"ci 20 web", "nightly 2"}, settings: "attempts=5 keep-for=87000h", hasFiles: true, hasBackup: true})
	}
	return all
}

// releasedData describes what to expect from the recorded data of one release.
type releasedData struct {
	commit    string
	logMD5    string   // MD5 of the log of job 1
	laterJobs []string // lines of weir jobs, after the first three
	clients   []string // lines of weir client list
	settings  string   // the pool's settings
	hasFiles  bool     // there is a pool "files" with uploads, artifacts and a cache
	hasBackup bool     // release 0.1.0 could not save a snapshot
}

// releasedNode is the only node of a recorded cluster.
type releasedNode struct {
	*world
	want           releasedData
	nodeProgram    string // see shiftedNodeProgram
	store, address string
	dir            string // the unpacked recording
	recordedAt     time.Time
}

func (n releasedNode) at(name string) string { return filepath.Join(n.dir, name) }

func (n releasedNode) checkDataDirectory() {
	defer n.startNode(n.at("data"))()
	admin := n.at("admin.cap")
	n.WaitUntil("the node to lead", func() bool { return n.weir(admin, "status").Code == 0 })
	n.checkState()
	if log := n.weir(admin, "logs", "1"); fmt.Sprintf("%x", md5.Sum([]byte(log.Out))) != n.want.logMD5 {
		n.t.Errorf("the log of job 1 is another one:\n%s%s", log.Out, log.Err)
	}
	n.checkWaitingJobRuns()
	if n.want.hasFiles {
		n.checkReleasedFiles(n.dir, n.store == "wal")
	}
}

// checkBackup restores the backup on an empty node with a new certificate, as after the loss of its machine.
func (n releasedNode) checkBackup() {
	n.Must(os.RemoveAll(n.at("tls/n1")))
	n.ok("", "tls", "cert", "create", "--dir", n.at("tls"), "--name", "n1", "--host", "127.0.0.1")
	defer n.startNode(n.at("empty"))()
	n.ok("", "snapshot", "inspect", n.at("backup.snapshot"))
	n.ok("", "snapshot", "restore", n.at("backup.snapshot"), "--yes", "--other-cluster", "--tls-dir", n.at("tls/n1"), "--node", n.address)
	n.checkState()
	n.checkWaitingJobRuns()
}

func (n releasedNode) startNode(dataDir string) (stop func()) {
	node := n.withProgram(n.nodeProgram).startWeir("", "--clock-shift", shiftToJustAfter(n.recordedAt), "--data-dir", dataDir,
		"--tls-dir", n.at("tls/n1"), "--listen", n.address, "--http-listen", "", "--bootstrap-expect", "1", "--log-store", n.store)
	return func() {
		node.signal(syscall.SIGTERM)
		if a := node.wait(); n.t.Failed() {
			fmt.Fprintf(n.t.Output(), "the node said:\n%s", a.Err)
		}
	}
}

// shiftToJustAfter returns the --clock-shift that sets a node's clock to a minute after a recording.
func shiftToJustAfter(recordedAt time.Time) string {
	return time.Until(recordedAt.Add(time.Minute)).String()
}

func (n releasedNode) checkState() {
	n.t.Helper()
	jobs := append([]string{"3 linux ci succeeded", "2 linux ci failed", "1 linux ci succeeded"}, n.want.laterJobs...)
	for _, c := range []struct {
		args  string
		lines []string // each entry lists texts that must appear in the same line
	}{
		{"jobs", jobs},
		{"client list", n.want.clients},
		{"pool show linux", []string{"settings " + n.want.settings, "secrets encrypted to key"}},
		{"worker list", []string{"linux w1 paused"}},
		{"audit", []string{"pool.create linux", "pool.set linux attempts=5", "client.add nightly", "worker.pause linux w1"}},
		{"cap list", []string{"cap-1 admin", "cap-2 worker", "cap-3 submit ci", "cap-4 submit nightly"}},
	} {
		out := n.ok(n.at("admin.cap"), strings.Fields(c.args)...)
		for _, line := range c.lines {
			if !hasLine(out, strings.Fields(line)) {
				n.t.Errorf("weir %s lacks a line with %q:\n%s", c.args, line, out)
			}
		}
	}
}

func (n releasedNode) checkWaitingJobRuns() {
	n.t.Helper()
	admin := n.at("admin.cap")
	defer n.startReleasedWorker(n.at("worker.cap"), "linux", "w1", n.at("ws"))()
	n.WaitUntil("the worker", func() bool { return hasLine(n.ok(admin, "worker", "list"), []string{"w1", "paused", "0/2"}) })
	n.ok(admin, "worker", "unpause", "linux", "w1")
	n.WaitUntil("a job that waited", func() bool { return hasLine(n.ok(admin, "jobs"), []string{"5 ", "linux", "succeeded"}) })
}

// checkReleasedFiles downloads the artifacts of job 6. It then runs job 7, which needs those
// artifacts, its own upload and the cache of job 6. The cache comes from the worker, or with
// loseCopy from the node.
func (w *world) checkReleasedFiles(dir string, loseCopy bool) {
	at := func(name string) string { return filepath.Join(dir, name) }
	admin := at("admin.cap")
	w.ok(admin, "job", "download", "6", at("download"))
	want, err := os.ReadFile(at("src/numbers"))
	w.Must(err)
	if got, err := os.ReadFile(at("download/out/link")); !bytes.Equal(got, want) {
		w.t.Errorf("the artifact of job 6 has %d of %d bytes: %v", len(got), len(want), err)
	}
	if list := w.ok(admin, "cache", "list"); !hasLine(list, []string{"files", "group/web", "/kept"}) {
		w.t.Errorf("the saved cache is missing:\n%s", list)
	}
	if loseCopy {
		w.Must(os.RemoveAll(at("ws2-work")))
	}
	defer w.startReleasedWorker(at("files.cap"), "files", "w2", at("ws2"))()
	if log := w.ok(admin, "logs", "-f", "7"); !strings.Contains(log, "\nwarm\nsecond\n1000\n") {
		w.t.Errorf("job 7 lacks its cache, upload or input:\n%s", log)
	}
}

func (w *world) startReleasedWorker(capFile, pool, name, stateDir string) (kill func()) {
	flags := []string{"worker", "--connect", capFile, "--pool", pool, "--name", name, "--state-dir", stateDir,
		"--slots", "2", "--metrics-listen", "", "--allow-command"}
	if os.Geteuid() == 0 {
		flags = append(flags, "--job-user", "nobody")
	}
	worker := w.startWeir("", flags...)
	return func() { worker.signal(syscall.SIGKILL); worker.wait() }
}

// hasLine reports whether some line of text contains all the parts.
func hasLine(text string, parts []string) bool {
	for line := range strings.Lines(text) {
		all := true
		for _, part := range parts {
			all = all && strings.Contains(line, part)
		}
		if all {
			return true
		}
	}
	return false
}
