package dial

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
)

// listen returns the port of a listener on 127.0.0.1.
func listen(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}

func dialWithin(d Dialer, timeout time.Duration, address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := d.Dial(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

func TestLookupOutlivesTheDial(t *testing.T) {
	dialtest.UseNameServer(t).Set(dialtest.Answer{IPs: dialtest.Loopback.IPs, Delay: time.Second})
	address := dialtest.NewName() + ":" + listen(t)
	err := dialWithin(Dialer{}, time.Millisecond, address)
	if _, ok := errors.AsType[*net.DNSError](err); !ok {
		t.Fatalf("the error does not name the look-up: %v", err)
	}
	for begun := time.Now(); err != nil; err = dialWithin(Dialer{}, 300*time.Millisecond, address) {
		if time.Since(begun) > 30*time.Second {
			t.Fatal(err)
		}
	}
}

func TestLastGoodAddressesAreKept(t *testing.T) {
	server := dialtest.UseNameServer(t)
	for what, answer := range map[string]dialtest.Answer{
		"is silent":           {Silent: true},
		"fails":               {Code: dialtest.ServerFailure},
		"has lost the name":   {Code: dialtest.NoSuchName},
		"has lost its record": {},
	} {
		server.Set(dialtest.Loopback)
		address := dialtest.NewName() + ":" + listen(t)
		Dialer{}.AwaitNames(t.Context(), address)
		server.Set(answer)
		for range 2 {
			if err := dialWithin(Dialer{}, 4*time.Second, address); err != nil {
				t.Errorf("the name server %s: %v", what, err)
			}
		}
	}
}

func TestNewAddressesReplaceOldOnes(t *testing.T) {
	server, host := dialtest.UseNameServer(t), dialtest.NewName()
	Dialer{}.AwaitNames(t.Context(), host+":1")
	server.Set(dialtest.Answer{IPs: []string{"127.0.0.2"}, Delay: 2 * freshLookupTimeout})
	for begun := time.Now(); ; {
		ips, err := LookUp(t.Context(), host)
		if slices.Equal(ips, []string{"127.0.0.2"}) {
			return
		}
		if err != nil || time.Since(begun) > 30*time.Second {
			t.Fatal(ips, err)
		}
	}
}

func TestDialTriesEveryAddress(t *testing.T) {
	dialtest.UseNameServer(t)
	conn, err := Dialer{}.dialAny(t.Context(), []string{"127.0.0.2", "127.0.0.1", "127.0.0.1"}, listen(t))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

func TestUnknownNameIsAnError(t *testing.T) {
	dialtest.UseNameServer(t).Set(dialtest.Answer{Code: dialtest.NoSuchName})
	err := dialWithin(Dialer{}, time.Minute, dialtest.NewName()+":1")
	if lookup, ok := errors.AsType[*net.DNSError](err); !ok || !lookup.IsNotFound {
		t.Fatal(err)
	}
}

func TestSkipServersLeavesOutTheFirst(t *testing.T) {
	var asked []string
	r := skipServers(&net.Resolver{Dial: func(_ context.Context, _, server string) (net.Conn, error) {
		asked = append(asked, server)
		return nil, net.ErrClosed
	}}, 1)
	for _, server := range []string{"first", "first", "second", "third", "first"} {
		r.Dial(t.Context(), "udp", server)
	}
	if !slices.Equal(asked, []string{"second", "third"}) {
		t.Fatal(asked)
	}
}

func TestProxy(t *testing.T) {
	dialtest.UseNameServer(t).Set(dialtest.Answer{Silent: true}) // only the proxy knows the name
	proxy := dialtest.StartProxy(t, "Basic Y2k6czNjcmV0QA==")
	address, mute := dialtest.NewName()+":"+listen(t), "127.0.0.1:"+listen(t)
	for _, c := range []struct {
		proxy   string
		timeout time.Duration
		want    string
	}{
		{"http://ci:s3cret%40@" + proxy.Address, time.Minute, ""},
		{"ci:s3cret@" + proxy.Address, time.Minute, "proxy " + proxy.Address + ": it answered 407"},
		{mute, 100 * time.Millisecond, "proxy " + mute + ": "},
	} {
		u, err := ParseProxy(c.proxy)
		if err != nil {
			t.Fatal(err)
		}
		err = dialWithin(Dialer{Proxy: u}, c.timeout, address)
		if (err == nil) != (c.want == "") || (err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "s3cret"))) {
			t.Errorf("%s: %v, want %q", c.proxy, err, c.want)
		}
	}
}

func TestParseProxy(t *testing.T) {
	for text, want := range map[string]string{
		"p:3128": "p:3128", "http://p/": "p:80", "HTTP://u:s3cret@[::1]:8": "[::1]:8",
		"socks5://u:s3cret@p:1": "", "https://p": "", "http://u:s3cret/@p": "", "http://": "", "p:70000": "", "p:1/path": "",
	} {
		switch u, err := ParseProxy(text); {
		case err == nil && u.Host != want, err != nil && (want != "" || strings.Contains(err.Error(), "s3cret")):
			t.Errorf("%s: %v, %v", text, u, err)
		}
	}
}

func TestLastOwnerEndsTheLookups(t *testing.T) {
	server, host := dialtest.UseNameServer(t), dialtest.NewName()
	server.Set(dialtest.Answer{Silent: true})
	first, last := OwnLookups(), OwnLookups()
	Dialer{}.LearnNames(host + ":1")
	pending := pendingLookup([]string{host + ":1"})
	first()
	first()
	if !pending.isRunning() {
		t.Error("the look-up ended while it had an owner")
	}
	last()
	if pending.isRunning() {
		t.Error("the look-up outlives its owners")
	}
	server.Set(dialtest.Loopback)
	if ips, err := LookUp(t.Context(), host); err != nil {
		t.Errorf("the next look-up: %v, %v", ips, err)
	}
}
