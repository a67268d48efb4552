//go:build linux

package processtest

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// wire is a network namespace that a veth pair connects to the test's own namespace. The namespace
// and its firewall rules disappear when its last process ends.
type wire struct {
	t     *testing.T
	outer string // the IP address of the test's end of the veth pair
	proc  string // the /proc directory of the process that keeps the namespace alive
}

// newWire creates a network namespace that is connected to the test's. It needs root.
func newWire(t *testing.T) *wire {
	t.Helper()
	if os.Geteuid() != 0 {
		testenv.Missing(t, "needs root: network namespaces and iptables")
	}
	for _, program := range []string{"ip", "iptables", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			testenv.Missing(t, fmt.Sprintf("needs iproute2, iptables and util-linux: %v", err))
		}
	}
	// This process keeps the namespace alive. It reads the test's pipe, so it exits however the
	// test ends.
	keeper := exec.Command("cat")
	keeper.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	stdin, err := keeper.StdinPipe()
	testenv.Must(t, err)
	if err := keeper.Start(); err != nil {
		testenv.Missing(t, fmt.Sprintf("needs the right to make network namespaces: %v", err))
	}
	t.Cleanup(func() {
		stdin.Close()
		if err := keeper.Wait(); err != nil {
			t.Errorf("the process that held the network namespace: %v", err)
		}
	})
	pid := keeper.Process.Pid
	v := &wire{t: t, proc: fmt.Sprint("/proc/", pid)}
	// Use a subnet of 198.18.0.0/15, which is reserved for benchmarks and is not routed.
	subnet := fmt.Sprintf("198.18.%d.%%d", pid>>6&0xff)
	ours, theirs := fmt.Sprint("weir", pid, "a"), fmt.Sprint("weir", pid, "b")
	v.outer = fmt.Sprintf(subnet, pid&63<<2+1)
	inner := fmt.Sprintf(subnet, pid&63<<2+2)
	v.run("ip", "link", "add", ours, "type", "veth", "peer", "name", theirs, "netns", fmt.Sprint(pid))
	v.run("ip", "address", "add", v.outer+"/30", "dev", ours)
	v.run("ip", "link", "set", ours, "up")
	v.runInside("ip", "address", "add", inner+"/30", "dev", theirs)
	v.runInside("ip", "link", "set", theirs, "up")
	v.runInside("ip", "link", "set", "lo", "up")
	return v
}

// nsenterArgs returns the prefix that runs a command in the namespace.
func (v *wire) nsenterArgs() []string {
	return []string{"nsenter", "--net=" + v.proc + "/ns/net", "--"}
}

func (v *wire) runInside(argv ...string) {
	v.t.Helper()
	v.run(append(v.nsenterArgs(), argv...)...)
}

func (v *wire) run(argv ...string) {
	v.t.Helper()
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		v.t.Fatalf("%v: %v: %s", argv, err, out)
	}
}

// cut silently drops every packet until the wire is restored.
func (v *wire) cut() {
	v.t.Helper()
	v.runInside("iptables", "-w", "-A", "INPUT", "!", "-i", "lo", "-j", "DROP")
	v.runInside("iptables", "-w", "-A", "OUTPUT", "!", "-o", "lo", "-j", "DROP")
}

// cutTo drops only the outgoing TCP packets to the given port.
func (v *wire) cutTo(port string) {
	v.t.Helper()
	v.runInside("iptables", "-w", "-A", "OUTPUT", "-p", "tcp", "--dport", port, "-j", "DROP")
}

func (v *wire) restore() {
	v.t.Helper()
	v.runInside("iptables", "-w", "-F")
}

// droppedPackets is how many packets the rules have dropped.
func (v *wire) droppedPackets() (packets int) {
	v.t.Helper()
	argv := append(v.nsenterArgs(), "iptables", "-w", "-L", "-v", "-x", "-n")
	cmd := exec.Command(argv[0], argv[1:]...)
	out, err := cmd.Output()
	if err != nil {
		v.t.Fatalf("%v: %v", argv, err)
	}
	for line := range strings.Lines(string(out)) {
		var n, bytes int
		var target string
		if _, err := fmt.Sscan(line, &n, &bytes, &target); err == nil && target == "DROP" {
			packets += n
		}
	}
	return packets
}
