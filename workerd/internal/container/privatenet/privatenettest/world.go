//go:build linux

package privatenettest

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
)

// The addresses of the world. Each has a server at Port, which answers with the address that was dialled.
const (
	Outside     = "10.0.2.2" // in the range that slirp4netns uses by default
	Outside2    = "10.0.2.100"
	Outside6    = "fd00::2"
	LinkLocal   = "169.254.1.1" // also outside
	Worker      = "10.0.2.15"
	Worker6     = "fd00::15"
	Port        = "7000"
	OutsideName = "server" // the name of Outside in the worker's search domain
	HostsName   = "listed" // the name of Outside2 in the worker's /etc/hosts
)

// World is the simulated network around a test's process, which acts as the worker.
type World struct {
	t       *testing.T
	outside *exec.Cmd // a process that keeps the outside's network namespace alive
	servers sync.WaitGroup
}

const envInside = "WEIR_TEST_NETWORK"

// Run reruns the current test in another process with its own network and mounts, so the test must
// do nothing else. Such tests run in parallel.
func Run(t *testing.T, test func(t *testing.T, w *World)) {
	t.Helper()
	testenv.Slow(t, "makes namespaces")
	testenv.NeedRoot(t)
	testenv.Need(t, "slirp4netns", "slirp4netns")
	testenv.Need(t, "ip", "iproute2")
	if os.Getenv(envInside) == t.Name() {
		test(t, newWorld(t))
		return
	}
	t.Parallel()
	runtime.LockOSThread() // Pdeathsig fires when the thread ends, which another test could cause
	defer runtime.UnlockOSThread()
	again := exec.Command("/proc/self/exe", "-test.v", "-test.count=1", "-test.timeout=5m", "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")
	again.Env = append(os.Environ(), envInside+"="+t.Name())
	again.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	switch out, err := again.CombinedOutput(); {
	case err != nil:
		t.Errorf("%v\n%s", err, out)
	case strings.Contains(string(out), "\n--- SKIP"):
		t.Skipf("%s", out)
	default:
		t.Logf("%s", out)
	}
}

func newWorld(t *testing.T) *World {
	w := &World{t: t, outside: exec.Command("cat")}
	w.outside.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	leash, err := w.outside.StdinPipe()
	w.must(err)
	w.must(w.outside.Start())
	t.Cleanup(func() {
		_ = leash.Close()
		_ = w.outside.Wait()
		w.servers.Wait()
	})
	w.AddLink("lan", Worker+"/24")
	w.IP("link set lo up", "address add "+Worker6+"/64 dev lan nodad", "route add default via "+Outside)
	w.InOutside(func() {
		w.IP("link set lo up", "address add "+Outside+"/24 dev lan", "address add "+Outside2+"/24 dev lan",
			"address add "+LinkLocal+"/32 dev lan", "address add "+Outside6+"/64 dev lan nodad")
		w.serveAddress()
	})
	w.serveAddress()
	w.serveNames("127.0.0.53:53")
	// the first name server is down
	w.replaceFile("/etc/resolv.conf", "nameserver 127.0.0.54\nnameserver 127.0.0.53\nsearch example.test\n")
	w.replaceFile("/etc/hosts", "127.0.0.1 localhost\n"+Outside2+" "+HostsName+"\n")
	return w
}

func (w *World) must(err error) {
	if err != nil {
		panic(err) // t.Fatal is not allowed here: this may run outside the test's goroutine
	}
}

// IP runs commands of the program ip.
func (w *World) IP(commands ...string) {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		w.must(fmt.Errorf("ip %q: %w: %s", commands, err, out))
	}
}

// AddLink connects the worker to the outside with a veth pair, and gives the worker's end an
// address. Both ends have the given name and a small MTU.
func (w *World) AddLink(name, address string) {
	up := "link set " + name + " up mtu 1280"
	w.IP(fmt.Sprintf("link add %s type veth peer name %[1]s netns %d", name, w.outside.Process.Pid), up, "address add "+address+" dev "+name)
	w.InOutside(func() { w.IP(up) })
}

// InOutside calls f in the outside's namespace.
func (w *World) InOutside(f func()) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", w.outside.Process.Pid))
	w.must(err)
	defer namespace.Close()
	w.must(privatenet.RunIn(namespace, func() error { f(); return nil }))
}

func (w *World) replaceFile(target, text string) {
	file := filepath.Join(w.t.TempDir(), "file")
	w.must(os.WriteFile(file, []byte(text), 0o644))
	w.must(syscall.Mount(file, target, "", syscall.MS_BIND, ""))
}

// Serve listens until the test ends, and calls answer for one connection after another.
func (w *World) Serve(network, address string, answer func(net.Conn)) {
	listener, err := net.Listen(network, address)
	w.must(err)
	w.t.Cleanup(func() { _ = listener.Close() })
	w.servers.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			answer(conn)
			_ = conn.Close()
		}
	})
}

func (w *World) serveAddress() {
	for _, network := range []string{"tcp4", "tcp6"} {
		w.Serve(network, ":"+Port, func(conn net.Conn) { fmt.Fprintln(conn, conn.LocalAddr().(*net.TCPAddr).IP) })
	}
}

// serveNames runs a name server that knows OutsideName.
func (w *World) serveNames(address string) {
	w.Serve("tcp4", address, func(conn net.Conn) {
		var size [2]byte
		_, _ = io.ReadFull(conn, size[:])
		query := make([]byte, int(size[0])<<8|int(size[1]))
		if _, err := io.ReadFull(conn, query); err == nil && len(query) > 0 {
			answer := answerQuery(query)
			_, _ = conn.Write(append([]byte{0, byte(len(answer))}, answer...))
		}
	})
	conn, err := net.ListenPacket("udp4", address)
	w.must(err)
	w.t.Cleanup(func() { _ = conn.Close() })
	w.servers.Go(func() {
		query := make([]byte, 512)
		for size, from, err := conn.ReadFrom(query); err == nil; size, from, err = conn.ReadFrom(query) {
			_, _ = conn.WriteTo(answerQuery(query[:size]), from)
		}
	})
}

func answerQuery(query []byte) []byte {
	const header, typeA = 12, "\x00\x01"
	name, rest, _ := strings.Cut(string(query[header:]), "\x00")
	flags := "\x85\x80"
	count := "\x00"
	record := ""
	switch {
	case name != "\x06"+OutsideName+"\x07example\x04test":
		flags = "\x85\x83" // no such name
	case rest[:2] == typeA:
		count = "\x01"
		record = "\xc0\x0c" + typeA + "\x00\x01\x00\x00\x00\x00\x00\x04" + string(net.ParseIP(Outside).To4())
	}
	return []byte(string(query[:2]) + flags + "\x00\x01\x00" + count + "\x00\x00\x00\x00" + name + "\x00" + rest[:4] + record)
}

// Script is a shell script for a job, with busybox's nc as $NC. It prints Reached in a private network.
const Script = `for to in ` + OutsideName + ` ` + HostsName + ` 127.0.0.1 ` + Worker + ` ` + LinkLocal + ` ` + Outside6 + `; do
	echo "$to: $(${NC:-nc} -w 20 $to ` + Port + ` </dev/null 2>/dev/null)."
done`

// Reached is the output of Script in a private network.
const Reached = OutsideName + ": " + Outside + ".\n" + HostsName + ": " + Outside2 + ".\n127.0.0.1: .\n" + Worker +
	": .\n" + LinkLocal + ": .\n" + Outside6 + ": .\n"
