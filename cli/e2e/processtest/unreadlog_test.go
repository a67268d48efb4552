//go:build linux

package processtest

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestUnreadLogStopsNeitherBuildsNorTheExit(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("p", nil), w.createClient("ci")
	withUnreadLog := []string{"sh", "-c", fmt.Sprintf(`exec "$@" 2>%q`, w.makeFullPipe()), "sh"}
	worker := w.startWorker(withUnreadLog, "p", "w1", workerCap, 1, "--one-job")
	w.ok(ci, "submit", "--pool", "p", "--", "true")
	if code := w.waitForExit(worker); code != 0 {
		t.Errorf("the worker exits with %d", code)
	}

	// The first node holds the data directory, so a second one must exit with an error.
	node := w.Nodes[0]
	second := exec.Command("sh", append(withUnreadLog[1:], w.program, "server", "--data-dir", node.DataDir(),
		"--tls-dir", node.TLSDir(), "--listen", node.Address, "--bootstrap-expect", "1")...)
	if a := w.launch(second, "").wait(); a.Code <= 0 {
		t.Errorf("the second node exits with %d", a.Code)
	}
}

// makeFullPipe returns the path of a named pipe to which every write waits.
func (w *world) makeFullPipe() string {
	path := w.Path("unread")
	w.Must(syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	w.Must(err)
	w.t.Cleanup(func() { _ = pipe.Close() })
	size, err := unix.FcntlInt(pipe.Fd(), unix.F_GETPIPE_SZ, 0)
	w.Must(err)
	_, err = pipe.Write(make([]byte, size))
	w.Must(err)
	return path
}
