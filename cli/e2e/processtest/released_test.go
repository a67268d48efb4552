//go:build linux

package processtest

import (
	"archive/tar"
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// TestReleasedData starts a node and a worker on data that each past release wrote, with both log
// stores. All data is still there, and the waiting jobs run. The node's clock is set to the day on
// which the data was recorded, so nothing expires.
func TestReleasedData(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w, node := start(t, local.Config{Nodes: 1}), shiftedNodeProgram(t)
	for _, r := range []releasedData{
		{"42e8b8d", "af54defae25c4a738ca827f87b7da5df", []string{"6 linux ci queued", "5 linux nightly queued", "4 linux nightly"},
			[]string{"ci 20", "nightly 1"}, "attempts=5 keep-jobs=500", false},
		{"4460b48", "8e9edfb3df7ed1d2b2a951eec9693113", []string{"5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5", false},
		{"0915aba4", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"c9380d14", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"9374b162", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"6ad59e5a", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"72e4279b", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"32415596", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"da34fe3a", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"40ee467a", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
		{"d7c02d7f", "8e9edfb3df7ed1d2b2a951eec9693113",
			[]string{"7 files ci queued", "6 files ci succeeded fixture", "5 linux ci queued", "4 linux ci cancelled"},
			[]string{"ci 20 web", "nightly 2"}, "attempts=5 keep-for=87000h", true},
	} {
		dir := w.Path("released-" + r.commit)
		unpackArchive(t, "testdata/released-"+r.commit+".tar.zst", dir)
		// The addresses are fixed, because the recorded capabilities name them.
		for store, address := range map[string]string{"bolt": "127.0.0.1:17310", "wal": "127.0.0.1:17320"} {
			if store == "bolt" && *weirtest.Arch == "riscv64" {
				continue // the bolt log store is not available on riscv64
			}
			t.Run(r.commit+"-"+store, func(t *testing.T) { r.start(w.forSubtest(t), node, store, address, filepath.Join(dir, store)) })
		}
	}
}

// releasedData describes what to expect from the recorded data of one release.
type releasedData struct {
	commit    string
	logMD5    string   // MD5 of the log of job 1
	laterJobs []string // lines of weir jobs, after the first three
	clients   []string // lines of weir client list
	settings  string   // the pool's settings
	hasFiles  bool     // there is a pool "files" with uploads, artifacts and a cache
}

func (r releasedData) start(w *world, nodeProgram, store, address, dir string) {
	at := func(name string) string { return filepath.Join(dir, name) }
	recorded := w.renewCA(at("tls"))
	w.Must(os.RemoveAll(at("tls/n1"))) // its certificate may have expired
	w.ok("", "tls", "cert", "create", "--dir", at("tls"), "--name", "n1", "--host", "127.0.0.1")
	node := w.withProgram(nodeProgram).startWeir("", "--clock-shift", time.Until(recorded.Add(time.Hour)).String(),
		"--data-dir", at("data"), "--tls-dir", at("tls/n1"), "--listen", address, "--http-listen", "", "--bootstrap-expect", "1", "--log-store", store)
	defer func() {
		node.signal(syscall.SIGTERM)
		if a := node.wait(); w.t.Failed() {
			fmt.Fprintf(w.t.Output(), "the node said:\n%s", a.Err)
		}
	}()
	admin := at("admin.cap")
	w.WaitUntil("the node to lead", func() bool { return w.weir(admin, "status").Code == 0 })

	jobs := append([]string{"3 linux ci succeeded", "2 linux ci failed", "1 linux ci succeeded"}, r.laterJobs...)
	for _, c := range []struct {
		args  string
		lines []string // each entry lists texts that must appear in the same line
	}{
		{"jobs", jobs},
		{"client list", r.clients},
		{"pool show linux", []string{"settings " + r.settings, "secrets encrypted to key"}},
		{"worker list", []string{"linux w1 paused"}},
		{"audit", []string{"pool.create linux", "pool.set linux attempts=5", "client.add nightly", "worker.pause linux w1"}},
		{"cap list", []string{"cap-1 admin", "cap-2 worker", "cap-3 submit ci", "cap-4 submit nightly"}},
	} {
		out := w.ok(admin, strings.Fields(c.args)...)
		for _, line := range c.lines {
			if !hasLine(out, strings.Fields(line)) {
				w.t.Errorf("weir %s lacks a line with %q:\n%s", c.args, line, out)
			}
		}
	}
	// The data of 0.1.0 has no snapshot, because that release could not save one.
	if _, err := os.Stat(at("backup.snapshot")); err == nil {
		w.ok("", "snapshot", "inspect", at("backup.snapshot"))
	}
	if log := w.weir(admin, "logs", "1"); fmt.Sprintf("%x", md5.Sum([]byte(log.Out))) != r.logMD5 {
		w.t.Errorf("the log of job 1 is another one:\n%s%s", log.Out, log.Err)
	}

	defer w.startReleasedWorker(at("worker.cap"), "linux", "w1", at("ws"))()
	w.WaitUntil("the worker", func() bool { return hasLine(w.ok(admin, "worker", "list"), []string{"w1", "paused", "0/2"}) })
	w.ok(admin, "worker", "unpause", "linux", "w1")
	w.WaitUntil("a job that waited", func() bool { return hasLine(w.ok(admin, "jobs"), []string{"5 ", "linux", "succeeded"}) })
	if r.hasFiles {
		w.checkReleasedFiles(dir, store == "wal")
	}
}

// renewCA reissues the CA certificate in dir so that it is valid today, and returns when the
// original was made. The CA keeps its key, because the capabilities pin that key.
func (w *world) renewCA(dir string) (made time.Time) {
	file := filepath.Join(dir, "ca.pem")
	ca, err := tls.LoadX509KeyPair(file, filepath.Join(dir, "ca-key.pem"))
	w.Must(err)
	renewed := *ca.Leaf
	renewed.NotBefore, renewed.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(10, 0, 0)
	signed, err := x509.CreateCertificate(rand.Reader, &renewed, &renewed, renewed.PublicKey, ca.PrivateKey)
	w.Must(err)
	w.Must(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o644))
	return ca.Leaf.NotBefore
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

func unpackArchive(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	testenv.Must(t, err)
	defer f.Close()
	z, err := zstd.NewReader(f)
	testenv.Must(t, err)
	defer z.Close()
	if err := os.Mkdir(dir, 0o755); err != nil { // the job user must be able to traverse the directory
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		testenv.Must(t, err)
		to := filepath.Join(dir, filepath.Clean("/"+h.Name))
		if err = extractEntry(r, h, to); err == nil && os.Geteuid() == 0 {
			err = os.Chown(to, h.Uid, h.Gid) // a worker's caches belong to the job user
		}
		testenv.Must(t, err)
	}
}

func extractEntry(from io.Reader, h *tar.Header, to string) error {
	if h.Typeflag == tar.TypeDir {
		return os.MkdirAll(to, h.FileInfo().Mode().Perm())
	}
	f, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_EXCL, h.FileInfo().Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}
