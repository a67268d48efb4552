//go:build linux

package privatenet_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	world "github.com/weirbuild/weir/workerd/internal/container/privatenet/privatenettest"
)

const patience = 30 * time.Second

func openNetwork(t *testing.T, p privatenet.Policy) *privatenet.Network {
	t.Helper()
	n, err := p.Open(t.Context(), func(line string) { t.Error(line) })
	testenv.Must(t, err)
	t.Cleanup(n.Close)
	return n
}

// dial connects from the network n or, if n is nil, from the worker's own network.
func dial(n *privatenet.Network, network, address string) (conn net.Conn, err error) {
	connect := func() error {
		conn, err = net.DialTimeout(network, address, patience)
		return err
	}
	if n == nil {
		err = connect()
		return conn, err
	}
	err = privatenet.RunIn(n.File(), connect)
	return conn, err
}

// reaches reports whether the world's server at an address answers.
func reaches(n *privatenet.Network, address string) bool {
	conn, err := dial(n, "tcp", net.JoinHostPort(address, world.Port))
	if err != nil {
		return false
	}
	defer conn.Close()
	output, _ := io.ReadAll(conn)
	return len(output) > 0
}

// isRefused reports whether the router refuses an address. Unlike reaches, it does not hang if the
// router begins to refuse while the connection is open.
func isRefused(n *privatenet.Network, address string) bool {
	conn, err := dial(n, "tcp", net.JoinHostPort(address, world.Port))
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.EHOSTUNREACH)
}

func TestNetworkReachesOnlyTheOutside(t *testing.T) {
	world.Run(t, func(t *testing.T, w *world.World) {
		w.Serve("unix", "@weir-test", func(net.Conn) {})
		n := openNetwork(t, privatenet.Policy{})
		for address, want := range map[string]bool{world.Outside: true, world.Outside2: true,
			"127.0.0.1": false, "::1": false, world.Worker: false, world.Worker6: false, world.Outside6: false, world.LinkLocal: false,
		} {
			if !reaches(nil, address) {
				t.Errorf("the worker itself does not reach %s", address)
			}
			if got := reaches(n, address); got != want {
				t.Errorf("the job reaches %s: %v, want %v", address, got, want)
			}
		}
		for _, address := range []string{"169.254.76.2", "169.254.76.3", "169.254.77.1"} {
			// The addresses of slirp4netns and of the router.
			if reaches(n, address) {
				t.Errorf("the job reaches the worker through %s", address)
			}
		}
		if _, err := dial(n, "unix", "@weir-test"); err == nil {
			t.Error("the job reaches the worker's abstract socket")
		}
	})
}

func TestNetworksHaveTheirOwnPorts(t *testing.T) {
	world.Run(t, func(t *testing.T, w *world.World) {
		a, b := openNetwork(t, privatenet.Policy{}), openNetwork(t, privatenet.Policy{})
		serve := func() error {
			w.Serve("tcp4", ":"+world.Port, func(c net.Conn) { fmt.Fprint(c, "job") })
			return nil
		}
		testenv.Must(t, privatenet.RunIn(a.File(), serve))
		const jobAddress = "169.254.77.100"
		if !reaches(a, jobAddress) || reaches(b, jobAddress) || !a.IsListening(t.Context(), 7000) || b.IsListening(t.Context(), 7000) {
			t.Error("a job's listener is not for that job alone")
		}
		testenv.Must(t, privatenet.RunIn(b.File(), serve))
	})
}

func TestRefusedRangesFollowTheWorker(t *testing.T) {
	world.Run(t, func(t *testing.T, w *world.World) {
		n := openNetwork(t, privatenet.Policy{Denied: []netip.Prefix{netip.MustParsePrefix("10.0.2.96/28")}})
		if reaches(n, world.Outside2) || !reaches(n, world.Outside) {
			t.Error("the denied range is not the one that is refused")
		}
		const moving, step = "10.9.0.1", "172.17.0.2"
		w.InOutside(func() { w.IP("address add "+moving+"/32 dev lan", "address add "+step+"/32 dev lan") })
		if !reaches(n, moving) || !reaches(n, step) {
			t.Fatal("the job does not reach the outside's new addresses")
		}
		w.IP("address add " + moving + "/32 dev lan")
		testenv.WaitUntil(t, "the worker's new address is refused", func() bool { return isRefused(n, moving) })
		w.IP("address delete " + moving + "/32 dev lan")
		testenv.WaitUntil(t, "the address is reached outside again", func() bool { return reaches(n, moving) })

		w.AddLink("docker0", "172.17.0.1/16")
		w.InOutside(func() { w.IP("route add 172.17.0.1 dev docker0") })
		testenv.WaitUntil(t, "Docker's containers are refused", func() bool { return isRefused(n, step) })
	})
}

// The routes that refuse packets are in the router's namespace, so they also stop a job that
// bypasses its own routes with raw packets.
func TestRawPacketsObeyTheRouter(t *testing.T) {
	world.Run(t, func(t *testing.T, w *world.World) {
		n := openNetwork(t, privatenet.Policy{})
		worker, err := net.ListenPacket("udp4", ":7000")
		testenv.Must(t, err)
		defer worker.Close()
		var outside net.PacketConn
		w.InOutside(func() { outside, err = net.ListenPacket("udp4", ":7000") })
		testenv.Must(t, err)
		defer outside.Close()
		testenv.Must(t, privatenet.RunIn(n.File(), func() error {
			return sendFrames("127.0.0.1", "0.0.0.0", world.Worker, "169.254.76.2", "224.0.0.1",
				"255.255.255.255", "10.0.2.255", world.LinkLocal, world.Outside)
		}))
		// Packets keep their order, so the last packet sent is the first to arrive only if all
		// others were dropped.
		if got := readDatagram(t, outside); got != world.Outside {
			t.Errorf("the outside got the packet for %s", got)
		}
		own, err := net.Dial("udp4", "127.0.0.1:7000")
		testenv.Must(t, err)
		defer own.Close()
		fmt.Fprint(own, "itself")
		if got := readDatagram(t, worker); got != "itself" {
			t.Errorf("the worker got the packet for %s", got)
		}
	})
}

func readDatagram(t *testing.T, conn net.PacketConn) string {
	t.Helper()
	testenv.Must(t, conn.SetDeadline(time.Now().Add(patience)))
	text := make([]byte, 64)
	size, _, err := conn.ReadFrom(text)
	testenv.Must(t, err)
	return string(text[:size])
}

// sendFrames sends a datagram for each address straight to the router's hardware address. Each contains its address.
func sendFrames(addresses ...string) error {
	if conn, err := net.Dial("tcp4", net.JoinHostPort(world.Outside, world.Port)); err == nil {
		// This connection puts the router's hardware address into the ARP table.
		conn.Close()
	}
	neighbours, _ := os.ReadFile("/proc/thread-self/net/arp")
	_, line, _ := strings.Cut(string(neighbours), "\n")
	router, err := net.ParseMAC(strings.Fields(line)[3])
	link, err2 := net.InterfaceByName("eth0")
	fd, err3 := syscall.Socket(syscall.AF_PACKET, syscall.SOCK_RAW, 0)
	if err := errors.Join(err, err2, err3); err != nil {
		return err
	}
	defer syscall.Close(fd)
	for _, to := range addresses {
		header := append([]byte{0x45, 0, 0, byte(28 + len(to)), 0, 0, 0, 0, 64, syscall.IPPROTO_UDP, 0, 0, 169, 254, 77, 100}, net.ParseIP(to).To4()...)
		sum := 0
		for i := 0; i < len(header); i += 2 {
			sum += int(header[i])<<8 | int(header[i+1])
		}
		sum = ^(sum % 0xffff)
		header[10], header[11] = byte(sum>>8), byte(sum)
		frame := string(router) + string(link.HardwareAddr) + "\x08\x00" + string(header) + "\x1b\x58\x1b\x58\x00" +
			string([]byte{byte(8 + len(to))}) + "\x00\x00" + to
		if err := syscall.Sendto(fd, []byte(frame), 0, &syscall.SockaddrLinklayer{Ifindex: link.Index}); err != nil {
			return err
		}
	}
	return nil
}

func TestNamesAreResolvedAsOnTheWorker(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		n := openNetwork(t, privatenet.Policy{})
		if want := "nameserver 169.254.77.1\nnameserver 169.254.77.2\nsearch example.test\n"; n.Resolver() != want {
			t.Errorf("resolv.conf is\n%s", n.Resolver())
		}
		if got := n.Hosts(world.HostsName); got != "127.0.0.1 localhost\n127.0.0.1 listed\n" {
			t.Errorf("hosts is\n%s", got)
		}
		relays := map[string]string{"127.0.0.54:53": "169.254.77.1:53", "127.0.0.53:53": "169.254.77.2:53"}
		for _, network := range []string{"udp4", "tcp4"} {
			r := net.Resolver{PreferGo: true, Dial: func(_ context.Context, _, server string) (net.Conn, error) { return dial(n, network, relays[server]) }}
			if got, err := r.LookupHost(t.Context(), world.OutsideName); err != nil || fmt.Sprint(got) != "["+world.Outside+"]" {
				t.Errorf("over %s: %v, %v", network, got, err)
			}
		}
	})
}

// A large transfer works although the outside's MTU is much smaller than the job's.
func TestLargeTransfer(t *testing.T) {
	world.Run(t, func(t *testing.T, w *world.World) {
		const size = 16 << 20
		w.InOutside(func() { w.Serve("tcp4", ":7001", func(c net.Conn) { _, _ = io.CopyN(c, c, size) }) })
		conn, err := dial(openNetwork(t, privatenet.Policy{}), "tcp4", world.Outside+":7001")
		testenv.Must(t, err)
		defer conn.Close()
		testenv.Must(t, conn.SetDeadline(time.Now().Add(2*patience)))
		sent := make(chan error)
		go func() {
			_, err := conn.Write(make([]byte, size))
			sent <- err
		}()
		_, err = io.CopyN(io.Discard, conn, size)
		testenv.Must(t, errors.Join(err, testenv.Receive(t, sent)))
	})
}

// findHelper returns the slirp4netns that a process has started; 0: there is none.
func findHelper(parent int) int {
	all, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range all {
		text, _ := os.ReadFile(file)
		if f := strings.Fields(string(text)); len(f) > 3 && f[1] == "(slirp4netns)" && f[3] == strconv.Itoa(parent) {
			pid, _ := strconv.Atoi(f[0])
			return pid
		}
	}
	return 0
}

func TestHelperEndsQuietlyOnlyWithItsNetwork(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		shared := t.TempDir() // slirp4netns would unmount what is below this directory if its mounts were not private
		below := filepath.Join(shared, "below")
		testenv.Must(t, errors.Join(syscall.Mount("", shared, "tmpfs", 0, ""), syscall.Mount("", shared, "", syscall.MS_SHARED, ""),
			os.Mkdir(below, 0o700), syscall.Mount("", below, "tmpfs", 0, "")))
		testenv.Must(t, privatenet.Probe(t.Context()))
		testenv.Must(t, errors.Join(syscall.Unmount(below, syscall.MNT_DETACH), syscall.Unmount(shared, syscall.MNT_DETACH)))
		if findHelper(os.Getpid()) != 0 {
			t.Fatal("slirp4netns has outlived its network")
		}

		notes := make(chan string, 1)
		n, err := privatenet.Policy{}.Open(t.Context(), func(line string) { notes <- line })
		testenv.Must(t, err)
		defer n.Close()
		helper := findHelper(os.Getpid())
		if helper == 0 {
			t.Fatal("found no slirp4netns")
		}
		testenv.Must(t, syscall.Kill(helper, syscall.SIGKILL))
		if note := testenv.Receive(t, notes); !strings.Contains(note, "lost its connection to the outside: slirp4netns ended (signal: killed)") {
			t.Errorf("the note is %q", note)
		}
		if _, err := dial(n, "tcp", net.JoinHostPort(world.Outside, world.Port)); !errors.Is(err, syscall.ENETUNREACH) {
			t.Errorf("a connection afterwards: %v", err)
		}
	})
}

func TestHelperEndsWithKilledWorker(t *testing.T) {
	if os.Getenv("WEIR_TEST_VICTIM") != "" {
		openNetwork(t, privatenet.Policy{})
		fmt.Println("open")
		_, _ = io.ReadAll(os.Stdin)
		return
	}
	world.Run(t, func(t *testing.T, _ *world.World) {
		worker := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		worker.Env = append(os.Environ(), "WEIR_TEST_VICTIM=1")
		_, err := worker.StdinPipe()
		testenv.Must(t, err)
		out, err := worker.StdoutPipe()
		testenv.Must(t, errors.Join(err, worker.Start()))
		output, _ := bufio.NewReader(out).ReadString('\n')
		helper := findHelper(worker.Process.Pid)
		_, _ = worker.Process.Kill(), worker.Wait()
		if helper == 0 {
			t.Fatalf("the worker has no slirp4netns: %s", output)
		}
		testenv.WaitUntil(t, "slirp4netns has ended", func() bool {
			stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", helper))
			return !strings.Contains(string(stat), "(slirp4netns)") || strings.Contains(string(stat), ") Z ")
		})
	})
}

func BenchmarkOpen(b *testing.B) {
	for b.Loop() {
		if err := privatenet.Probe(b.Context()); err != nil {
			b.Skip(err)
		}
	}
}

func TestParseRange(t *testing.T) {
	for text, want := range map[string]string{"10.1.2.3": "10.1.2.3/32", "10.1.2.3/8": "10.0.0.0/8", "fd00::/8": "is IPv6", "lan": "is no range"} {
		if got, err := privatenet.ParseRange(text); !strings.Contains(fmt.Sprint(got, err), want) {
			t.Errorf("%s: %v, %v; want %s", text, got, err, want)
		}
	}
}
