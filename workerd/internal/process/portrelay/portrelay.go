// Package portrelay makes the worker's own program the relay of forwarded ports. The relay runs as a second process
// in a job, with its user, cgroup, network and kernel, so it reaches nothing that the job's commands could not.
// See docs/design/streams.md.
package portrelay

import (
	"fmt"
	"net/netip"
	"os"
	"runtime"

	"github.com/weirbuild/weir/proto/forward"
)

// mode is the first argument of a relay. The others are its targets.
const mode = "--weir-port-relay"

// HostNetworkWarning is for the user of a job that shares the worker's loopback interface.
const HostNetworkWarning = "warning: the job is on its worker's network, so another job or program there may answer on a forwarded port"

// Arguments returns the command line that runs the worker's program as the relay to the given ports
// of the loopback interface. If further has an address for a port, the relay tries that address
// last.
func Arguments(program string, ports []uint32, further map[uint32]netip.Addr) []string {
	argv := []string{program, mode}
	for _, port := range ports {
		addresses := forward.Loopback()
		if address, ok := further[port]; ok {
			addresses = append(addresses, address)
		}
		for _, address := range addresses {
			argv = append(argv, netip.AddrPortFrom(address, uint16(port)).String())
		}
	}
	return argv
}

// FindProgram returns the path of the worker's program for a job on its host.
func FindProgram() (string, error) {
	if runtime.GOOS == "linux" {
		// This is the supervisor's executable. The job need not have access to its real path.
		return "/proc/self/exe", nil
	}
	return os.Executable()
}

// Main returns at once, unless this process was started as a relay. Then it does that work, and exits.
func Main() {
	if len(os.Args) < 2 || os.Args[1] != mode {
		return
	}
	runtime.GOMAXPROCS(1) // threads count towards the job's limit on processes
	if err := relayToTargets(os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func relayToTargets(arguments []string) error {
	var targets []netip.AddrPort
	for _, text := range arguments {
		target, err := netip.ParseAddrPort(text)
		if err != nil {
			return err
		}
		targets = append(targets, target)
	}
	return forward.Relay(usePoller(os.Stdin), usePoller(os.Stdout), targets)
}
