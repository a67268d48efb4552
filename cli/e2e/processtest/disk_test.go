//go:build linux

package processtest

import (
	"errors"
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
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// smallDisk is a small, separate file system that a test can fill.
type smallDisk struct {
	t   *testing.T
	dir string
}

// newSmallDisk mounts a tmpfs of the given size at dir. Only the tests and their processes see the
// mount, and it disappears when they exit.
func newSmallDisk(t *testing.T, dir string, mebibytes int) *smallDisk {
	t.Helper()
	if !private {
		testenv.Missing(t, "needs root, and unshare of util-linux: it mounts a small disk")
	}
	testenv.Must(t, errors.Join(os.Mkdir(filepath.Dir(dir), 0o755), os.Mkdir(dir, 0o700)))
	if err := syscall.Mount("weir", dir, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=0700", mebibytes)); err != nil {
		t.Fatalf("mount a small disk: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return &smallDisk{t, dir}
}

// fill uses up all free space on the disk.
func (d *smallDisk) fill() {
	d.t.Helper()
	f, err := os.OpenFile(d.fillerPath(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	testenv.Must(d.t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !errors.Is(err, syscall.ENOSPC) {
		d.t.Fatalf("fill %s: %v", d.dir, err)
	}
}

func (d *smallDisk) freeSpace() {
	d.t.Helper()
	testenv.Must(d.t, os.Remove(d.fillerPath()))
}

func (d *smallDisk) fillerPath() string { return filepath.Join(d.dir, "filler") }

// TestFullDisk fills the leader's disk, which costs it the leadership, and then all disks, which makes
// submits fail with an explanation. Nothing acknowledged is lost, and freeing space is enough to recover.
func TestFullDisk(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	// The wal store needs a larger disk, because it allocates 64 MiB at a time.
	for store, mebibytes := range map[string]int{"bolt": 64, "wal": 192} {
		t.Run(store, func(t *testing.T) {
			if store == "wal" {
				testenv.ReleaseOnly(t)
			}
			t.Parallel()
			testFullDisk(t, store, mebibytes)
		})
	}
}

func testFullDisk(t *testing.T, store string, mebibytes int) {
	dir := weirtest.PublicDir(t)
	disks := map[string]*smallDisk{}
	for _, name := range []string{"n1", "n2", "n3"} {
		disks[name] = newSmallDisk(t, filepath.Join(dir, name, "data"), mebibytes)
	}
	w := start(t, local.Config{Dir: dir, LogStore: store})
	capFile := w.createPool("p", nil)
	ci := w.createClient("ci")
	w.worker("p", "w1", capFile, 4)
	load := w.beginLoad(w.DialFile(ci))
	load.waitForBuilds(5)

	leader, _ := w.FindLeader()
	disks[leader.Name].fill()
	took := w.WaitUntil("the full node to give up its leadership", func() bool { n, _ := w.FindLeader(); return n != leader })
	load.waitForBuilds(5)
	t.Logf("%s gave up its leadership %v after its disk was full", leader.Name, took.Round(time.Millisecond))
	// The Raft log, the build log store or both are full.
	w.WaitUntil("weir status to say why", func() bool {
		out := w.weir(w.AdminFile, "status").Out
		return strings.Contains(out, "\n"+leader.Name+": ") && strings.Contains(out, "no space left on device")
	})
	disks[leader.Name].freeSpace()
	took = w.WaitUntil("the node to be ready again", func() bool { return w.NodeStatus(leader).GetReady() })
	t.Logf("it was ready again %v after there was room", took.Round(time.Millisecond))
	load.waitForBuilds(5)
	load.end()

	for _, d := range disks {
		d.fill()
	}
	again := w.submitUntilRefused(ci)
	a := w.refusedCommand(ci)
	testenv.CheckTimeIfTimed(w.t, "a submit that retries for 5 s", a.took, 5*time.Second+answerWithin)
	w.checkRefused(a, 3, "no space left on device", "Make room on these disks")
	// A node reports a failed write only until a smaller one fits inside its files. Its warning stays.
	w.WaitUntil("weir status to show the failing write", func() bool {
		w.submitLargeJob(ci, time.Second)
		return strings.Contains(w.weir(w.AdminFile, "status").Out, "no space left on device")
	})
	for name, d := range disks {
		w.WaitUntil("weir status to warn of the disk of "+name, func() bool {
			return strings.Contains(w.weir(w.AdminFile, "status").Out, name+": the disk of "+d.dir+" has only")
		})
	}
	for _, d := range disks {
		d.freeSpace()
	}
	w.ok(ci, "submit", "--pool", "p", "--", "true")
	again()
	for _, n := range w.Nodes {
		w.WaitUntil(n.Name+" to be ready", func() bool { return w.NodeStatus(n).GetReady() })
		w.Must(n.Process.Signal(syscall.Signal(0))) // check that the full disk has not killed the node
	}
	if extra := w.ledger.verify(); extra != 0 {
		t.Errorf("%d attempts were repeated", extra)
	}
}

// refusedCommand repeats weir submit until it fails. After one refusal the next submit may still
// succeed, because a new leader may have unused space inside its stores' files.
func (w *world) refusedCommand(ci string) answer {
	w.t.Helper()
	var a answer
	w.WaitUntil("weir submit to fail", func() bool {
		a = w.submitLargeJob(ci, 5*time.Second)
		return a.Code != 0
	})
	return a
}

func (w *world) submitLargeJob(ci string, retryFor time.Duration) answer {
	return w.weir(ci, "submit", "--pool", "p", "--retry-for", retryFor.String(), "--detach", "--", "true", strings.Repeat("x", 120_000))
}

// submitUntilRefused uses up the free space inside the stores' files, by submitting jobs of 120 KB
// and then smaller ones. It records the acknowledged jobs. A refused submit may still have taken
// effect, so the returned function repeats the refused submits, which finds or creates their jobs.
func (w *world) submitUntilRefused(ci string) (again func()) {
	w.t.Helper()
	c, err := capability.Load(ci)
	w.Must(err)
	cl, err := w.Client(c, client.Options{RetryFor: 3 * time.Second})
	w.Must(err)
	defer cl.Close()
	unknown := map[*pb.SubmitRequest]build{}
	for _, size := range []int{120_000, 3_000, 300} {
		full, made := false, 0
		for ; !full && made < 5000; made++ {
			b := build{name: fmt.Sprintf("large-%d-%d", size, made), lines: 10, pause: "0"}
			req := submit("p", "sh", "-c", b.script(w.shared)+"#"+strings.Repeat("x", size))
			r, err := cl.Submit(w.ctx, req)
			if err == nil {
				w.ledger.recordJob(r.Job, b)
				continue
			}
			unknown[req] = b
			// Elections also refuse submits, but only briefly. A cluster that never reports its full disks fails the
			// test.
			full = strings.Contains(err.Error(), "no space left on device")
			if !full && len(unknown) > 20 {
				w.t.Fatalf("submits of %d bytes fail, but not for full disks: %v", size, err)
			}
		}
		if !full {
			w.t.Fatalf("disks that are full take submits of %d bytes for ever", size)
		}
		w.t.Logf("%d submits of %d bytes were made until one failed for full disks", made, size)
	}
	return func() {
		cl := w.DialFile(ci)
		for req, b := range unknown {
			r, err := cl.Submit(w.ctx, req)
			w.Must(err)
			w.ledger.recordJob(r.Job, b)
		}
	}
}

// TestFullWorkerDisk fills the disk that holds a worker's state. Running builds continue, and their logs say
// where they were truncated. The worker starts nothing new, and says why, until there is space again.
func TestFullWorkerDisk(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	dir := weirtest.PublicDir(t)
	disk := newSmallDisk(t, filepath.Join(dir, "full", "state"), 8)
	w := start(t, local.Config{Nodes: 1, Dir: dir})
	w.createClient("tests")
	capFile := w.createPool("p", nil)
	worker := w.worker("p", "full", capFile, 2, "--min-free", "1000000")
	chatty := submit("p", "sh", "-c", fmt.Sprintf(`echo before; : >%[1]s/begun; while ! [ -e %[1]s/filled ]; do sleep 0.05; done
seq -f 'line %%.0f that the disk has no room for' 1 100000; while ! [ -e %[1]s/end ]; do sleep 0.05; done`, w.shared))
	chatty.Client = "tests"
	made, err := w.AdminClient.Submit(w.ctx, chatty)
	w.Must(err)
	w.WaitUntil("the build", func() bool { return w.exists("begun") })

	disk.fill()
	w.touch("filled")
	w.awaitOutput("worker show p full", "nearly full")
	next := w.gatedJob("p", "next")
	w.waitForExplanation(next, "nearly full")
	w.touch("end")
	j := w.waitForJob(made.Job)
	if len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("the job that ran while the disk was full: %v", j)
	}
	text, err := w.readLog(w.AdminClient, made.Job, 1)
	w.Must(err)
	if !strings.HasPrefix(text, "Building on full\nbefore\n") ||
		!strings.Contains(text, "[weir: the rest of this job's output was dropped: the worker's disk is full]") ||
		!strings.HasSuffix(text, "\nJob succeeded\n") {
		t.Errorf("its log has %d bytes: %.100q ... %q", len(text), text, text[max(0, len(text)-200):])
	}
	if j := w.job(next); len(j.Attempts) != 0 {
		t.Errorf("a job was given to a worker whose disk is full: %v", j)
	}
	disk.freeSpace()
	w.touch("next-1")
	if j := w.waitForJob(next); len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("the job that waited for room: %v", j)
	}
	w.Must(worker.Stop())

	// A worker that starts on a full disk exits with an error.
	w.Must(os.Remove(filepath.Join(disk.dir, "instance-key")))
	disk.fill()
	worker = w.startWorker(nil, "p", "full", capFile, 2)
	if code, said := w.waitForExit(worker), workerLog(w, "full"); code != 7 ||
		!strings.Contains(said, "start worker: open instance key") ||
		!strings.HasSuffix(said, ": no space left on device\n") || strings.Contains(said, "goroutine ") {
		t.Errorf("a worker that starts on a full disk: exit code %d: %s", code, said)
	}
}

func workerLog(w *world, name string) string {
	text, _ := os.ReadFile(filepath.Join(w.WorkerDir(name), "log"))
	return string(text)
}
