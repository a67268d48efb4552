package session

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

func addressWithHost(n *sessiontest.Node, host string) string {
	return strings.Replace(n.Addr, "127.0.0.1", host, 1)
}

// useAddresses replaces the node addresses of a session that has not started yet.
func useAddresses(t *testing.T, s *Session, addrs ...string) {
	c, err := capability.New(capability.NewToken(), addrs, s.Capability().Pins())
	testenv.Must(t, err)
	s.Renew(c, nil)
	s.route = newRoute(addrs, nil)
}

// The worker starts with the host name of one node, and learns the second node's name from it. Then
// the first node and the name server both die, before the worker has ever dialed the second node.
func TestWorkerSurvivesItsNameServer(t *testing.T) {
	server := dialtest.UseNameServer(t)
	server.Set(dialtest.Answer{IPs: dialtest.Loopback.IPs, Delay: minSilenceLimit + 200*time.Millisecond})
	hosts := []string{dialtest.NewName(), dialtest.NewName()}
	c := sessiontest.Start(t, 2, hosts...)
	first, second := addressWithHost(c.Nodes[0], hosts[0]), addressWithHost(c.Nodes[1], hosts[1])
	l := sessiontest.NewLeader(first, second)
	c.Nodes[0].OnSession(l.Serve)
	c.Nodes[1].OnSession(l.Serve)
	w := startSession(t, c, func(s *Session) { useAddresses(t, s, first) })
	testenv.WaitUntil(t, "a session", func() bool { return w.Link() != nil })
	testenv.WaitUntil(t, "a question about the other node", func() bool { return server.WasAsked(hosts[1]) })
	dial.Dialer{}.AwaitNames(t.Context(), second)
	server.Set(dialtest.Answer{Silent: true})
	c.Nodes[0].Kill()
	testenv.WaitUntil(t, "a session with the other node", func() bool {
		link := w.Link()
		return link != nil && link.Addr == second
	})
}

func TestWorkerConnectsThroughAProxy(t *testing.T) {
	dialtest.UseNameServer(t).Set(dialtest.Answer{Silent: true}) // only the proxy knows the name
	host, proxy := dialtest.NewName(), dialtest.StartProxy(t, "")
	c := sessiontest.Start(t, 1, host)
	address := addressWithHost(c.Nodes[0], host)
	l := sessiontest.NewLeader(address)
	c.Nodes[0].OnSession(l.Serve)
	startSession(t, c, func(s *Session) {
		useAddresses(t, s, address)
		s.dialer = newDialer(&url.URL{Host: proxy.Address})
	})
	receiveWithin(t, l.Hellos, "a session")
}
