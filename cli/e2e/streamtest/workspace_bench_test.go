//go:build linux && !quick

package streamtest

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// inLargeTree returns the world with a repository of small files.
func (w *world) inLargeTree(b *testing.B, files, perDir int) *world {
	own := *w
	own.TB = b
	w = own.inNewTree("echo 1 >edited")
	for i := range files {
		dir := filepath.Join(w.tree, fmt.Sprintf("packages/p%d/p%[1]d.%d", i/perDir/5, i/perDir%5))
		w.Must(os.MkdirAll(dir, 0o755))
		w.Must(os.WriteFile(fmt.Sprint(dir, "/file", i%perDir), []byte(strings.Repeat(fmt.Sprintln("version:", i), 40)), 0o644))
	}
	w.expect("git config gc.auto 0"+commitAll+" && sleep 2 && weir exec -- true", result{})
	return w
}

const editLine = "echo $RANDOM >>edited && "

func BenchmarkBesideRsync(b *testing.B) {
	testenv.Need(b, "rsync", "rsync")
	cluster := startWorld(b, 3, 2)
	ssh := cluster.startSSH()
	peers := []struct{ name, ssh string }{{"new-connections", ssh}, {"kept-connection", cluster.keepConnection(ssh)}}
	for _, files := range []int{100, 19_000} {
		b.Run(fmt.Sprint(files, "-files"), func(b *testing.B) {
			w := cluster.inLargeTree(b, files, 1) // one file in each directory, as in a package index
			copied := b.TempDir()
			for _, peer := range peers {
				rsync := fmt.Sprintf("rsync -a --delete -e '%s' ./ 127.0.0.1:%s", strings.TrimSuffix(peer.ssh, " 127.0.0.1"), copied)
				w.expect(rsync, result{})
				b.Run(peer.name, func(b *testing.B) {
					own := *w
					own.TB = b
					compareMedians(b, 11, 1,
						func() { own.expect(editLine+"weir exec -- true", result{}) },
						func() { own.expect(editLine+rsync+" && "+peer.ssh+" true", result{}) })
				})
			}
			b.Run("bytes", func(b *testing.B) {
				sent := w.countSent(func(w *world) { w.expect(editLine+"weir exec -- true", result{}) })
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(sent)/1000, "kB-sent")
				if sent > 50_000 {
					b.Errorf("one line has cost %d bytes; the limit is 50 kB", sent)
				}
			})
		})
	}
	b.Run("units", func(b *testing.B) {
		own := *cluster
		own.TB = b
		w := own.inNewTree(
			`for i in $(seq 30); do echo "int f$i;" >f$i.c; done; echo '*.o' >.gitignore; echo 'all: $(patsubst %.c,%.o,$(wildcard *.c))' >Makefile`)
		w.runScript("make; weir exec -- make")
		w.expect("echo >>f7.c; weir exec -- make", result{Out: "cc    -c -o f7.o f7.c\n"})
		w.expect("make", result{Out: "cc    -c -o f7.o f7.c\n"})
	})
}

// keepConnection opens an ssh master connection that lasts until the benchmark ends, and returns an
// ssh command that reuses it.
func (w *world) keepConnection(ssh string) string {
	socket := w.Path("ssh-control")
	ssh = strings.Replace(ssh, "ssh ", "ssh -o ControlPath="+socket+" ", 1)
	master := w.command("sh", "-c", "exec "+strings.Replace(ssh, "ssh ", "ssh -N -o ControlMaster=yes ", 1))
	w.Must(master.Start())
	w.Cleanup(func() { _ = master.Wait() })
	w.WaitUntil("the kept connection", func() bool {
		_, err := os.Stat(socket)
		return err == nil
	})
	return ssh
}

// countSent returns how many bytes the commands in use send to the leader, including TLS overhead.
func (w *world) countSent(use func(*world)) int64 {
	leader, _ := w.FindLeader()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	w.Must(err)
	var sent atomic.Int64
	var copies sync.WaitGroup
	copies.Go(func() {
		for from, err := listener.Accept(); err == nil; from, err = listener.Accept() {
			if to, err := net.Dial("tcp", leader.Address); err == nil {
				copies.Go(func() { _, _ = io.Copy(from, to) })
				copies.Go(func() { n, _ := io.Copy(to, from); sent.Add(n); _, _ = to.Close(), from.Close() })
			}
		}
	})
	own := *w
	own.useAddresses(listener.Addr().String())
	use(&own)
	w.Must(listener.Close())
	copies.Wait()
	if sent.Load() == 0 {
		w.Fatal("the command has gone past the proxy")
	}
	return sent.Load()
}

func BenchmarkWorkspaceMemory(b *testing.B) {
	// Also measure with one file in each directory, because a directory takes as much memory as a
	// file.
	for _, perDir := range []int{10, 1} {
		b.Run(fmt.Sprint(perDir, "-in-each-directory"), func(b *testing.B) { measureMemory(b, perDir) })
	}
}

func measureMemory(b *testing.B, perDir int) {
	const few, many = 10_000, 100_000
	var client, worker [2]int64 // peak memory, in kB
	for i, files := range []int{few, many} {
		w := startWorld(b, 1, 1).inLargeTree(b, files, perDir)
		// Restart the worker, to exclude the peak memory of the first command, which unpacks the
		// whole tree.
		w.Must(w.workers["w1"].Stop())
		w.startWorker("w1", 1)
		w.expect(editLine+"true", result{})
		c := w.command(w.Binary, "exec", "--", "true")
		if got := weirtest.Run(w.TB, c); got != (result{}) {
			b.Fatalf("%+v", got)
		}
		client[i] = int64(c.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", w.workers["w1"].Pid()))
		w.Must(err)
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		_, err = fmt.Sscan(rest, &worker[i])
		w.Must(err)
	}
	b.ReportMetric(0, "ns/op")
	for name, peaks := range map[string][2]int64{"client": client, "worker": worker} {
		perFile := float64(peaks[1]-peaks[0]) * 1024 / (many - few)
		b.ReportMetric(perFile, name+"-B/file")
		if perFile > 1500 {
			b.Errorf("the %s needs %.0f bytes more for each file; the limit is 1,500", name, perFile)
		}
	}
}
