package client

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// namedCluster returns a node that clients know by a host name.
func namedCluster(t *testing.T) *cluster {
	c := newCluster(t, &fakeNode{})
	c.nodes[0].addr = strings.Replace(c.nodes[0].addr, "127.0.0.1", c.host, 1)
	return c
}

func TestNameServersMayBeSlowOrSilent(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	server, c := dialtest.UseNameServer(t), namedCluster(t)
	for _, answer := range []dialtest.Answer{{IPs: dialtest.Loopback.IPs, Delay: DefaultRetryFor}, {Silent: true}} {
		server.Set(answer)
		if _, err := c.client(t, Options{}).Members().Status(t.Context(), &pb.StatusRequest{}); err != nil {
			t.Errorf("%+v: %v", answer, err)
		}
	}
}

func TestProxyCarriesCalls(t *testing.T) {
	dialtest.UseNameServer(t).Set(dialtest.Answer{Silent: true}) // only the proxy knows the name
	proxy, c := dialtest.StartProxy(t, "Basic Y2k6cHc="), namedCluster(t)
	cl := c.client(t, Options{Proxy: "http://ci:pw@" + proxy.Address, RetryFor: time.Minute})
	if _, err := cl.Members().Status(t.Context(), &pb.StatusRequest{}); err != nil {
		t.Error(err)
	}
	cl = c.client(t, Options{Proxy: proxy.Address})
	for begun := time.Now(); ; {
		err := cl.Survey(t.Context())[0].Err
		if err != nil && strings.Contains(err.Error(), "proxy "+proxy.Address+": it answered 407") {
			break
		}
		if time.Since(begun) > time.Minute {
			t.Fatalf("without a password: %v", err)
		}
	}
}
