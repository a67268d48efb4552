//go:build linux

package chaostest

import (
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
)

// Nodes are addressed by host names, which two name servers in the test process resolve.
var nameServers = []string{"192.0.2.2", "192.0.2.3"}

func hostName(node string) string { return node + ".weir.test" }

func goodAnswer() dialtest.Answer { return dialtest.Answer{Hosts: address} }

// startNameServers starts the test's DNS servers, and mounts a resolv.conf that lists them in the
// test's own mount namespace.
func (w *world) startNameServers(dir string) {
	config := ""
	for _, ip := range nameServers {
		w.runShell("ip address add %s/24 dev lan", ip)
		server := dialtest.StartNameServer(w.t, ip+":53")
		server.Set(goodAnswer())
		w.nameServers, config = append(w.nameServers, server), config+"nameserver "+ip+"\n"
	}
	file := filepath.Join(dir, "resolv.conf")
	w.Must(os.WriteFile(file, []byte(config), 0o644))
	w.Must(syscall.Mount(file, "/etc/resolv.conf", "", syscall.MS_BIND, ""))
	w.t.Cleanup(func() { w.Must(syscall.Unmount("/etc/resolv.conf", syscall.MNT_DETACH)) })
}

// advertiseByName returns the address, with a host name, that a node advertises for its listen address.
func advertiseByName(listen string) (string, error) {
	host, port, err := net.SplitHostPort(listen)
	for _, n := range nodes {
		if address[n] == host {
			host = hostName(n)
		}
	}
	return net.JoinHostPort(host, port), err
}

// silenceFirstNameServer makes the first DNS server stop answering. Meanwhile it restarts the
// leader and runs a client, because new processes have no cached addresses.
func (s injection) silenceFirstNameServer() {
	s.nameServers[0].Set(dialtest.Answer{Silent: true})
	defer s.nameServers[0].Set(goodAnswer())
	s.killNodes(s.leader)
	s.waitUntilHealthy()
	s.runWeirUntilDone("pool list")
}

// failNameServers makes all DNS servers fail and then kills the leader, so nodes and workers must
// find the new leader with cached addresses.
func (s injection) failNameServers() {
	answers := []dialtest.Answer{{Silent: true}, {Code: dialtest.ServerFailure}, {Code: dialtest.NoSuchName}}
	for _, server := range s.nameServers {
		server.Set(answers[s.length.Milliseconds()%int64(len(answers))])
	}
	s.leader.Process.Kill()
	s.load.timeSubmit()
	s.waitFor(s.checkWorkers)
	for _, server := range s.nameServers {
		server.Set(goodAnswer())
	}
	s.startNode(s.leader)
}
