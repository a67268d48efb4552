// Package dialtest has a name server and an HTTP proxy for tests, both on loopback, and a network in memory.
package dialtest

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Answer describes how the name server responds to every query.
type Answer struct {
	IPs    []string          // IPv4 addresses
	Hosts  map[string]string // instead of IPs: an address for the first label of each name
	Code   byte              // 0, ServerFailure or NoSuchName
	Delay  time.Duration
	Silent bool
}

// The error codes of DNS.
const (
	ServerFailure = 2
	NoSuchName    = 3
)

// Loopback is the answer of a name server that works.
var Loopback = Answer{IPs: []string{"127.0.0.1"}}

// NameServer answers over UDP.
type NameServer struct {
	conn   net.PacketConn
	answer atomic.Pointer[Answer]
	asked  sync.Map // set of the first labels of all queried names
}

// StartNameServer starts a name server that answers with Loopback until the test ends.
func StartNameServer(t testing.TB, address string) *NameServer {
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := &NameServer{conn: conn}
	s.Set(Loopback)
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			packet := make([]byte, 1500)
			n, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			serving.Go(func() { s.answerQuery(ctx, packet[:n], from) })
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = conn.Close() // closing ends the reading goroutine
		serving.Wait()
	})
	return s
}

// UseNameServer starts a name server that gets all questions of this process. The test must not
// be parallel.
func UseNameServer(t testing.TB) *NameServer {
	s := StartNameServer(t, "127.0.0.1:0")
	system := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		// A lookup may outlast the test, so it must not read net.DefaultResolver, which the cleanup writes.
		return (&net.Dialer{Resolver: new(net.Resolver)}).DialContext(ctx, "udp", s.conn.LocalAddr().String())
	}}
	t.Cleanup(func() { net.DefaultResolver = system })
	return s
}

// Set changes the answer to later questions.
func (s *NameServer) Set(a Answer) { s.answer.Store(&a) }

// WasAsked reports whether the server has accepted a question about a name from NewName.
func (s *NameServer) WasAsked(name string) bool {
	label, _, _ := strings.Cut(name, ".")
	_, ok := s.asked.Load(label)
	return ok
}

func (s *NameServer) answerQuery(ctx context.Context, packet []byte, to net.Addr) {
	a := s.answer.Load()
	const header = 12
	if a.Silent || len(packet) <= header {
		return
	}
	label := string(packet[header+1:][:packet[header]])
	ips := a.IPs
	s.asked.Store(label, true)
	if ip, ok := a.Hosts[label]; ok {
		ips = []string{ip}
	}
	end := header + bytes.IndexByte(packet[header:], 0) + 5 // end of the question section: name, type and class
	reply := append([]byte{packet[0], packet[1], 0x85, 0x80 | a.Code, 0, 1, 0, 0, 0, 0, 0, 0}, packet[header:end]...)
	if typeA := packet[end-3] == 1; typeA {
		reply[7] = byte(len(ips))
		for _, ip := range ips {
			reply = append(reply, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4) // the question's name, A, IN, no time to live
			reply = append(reply, netip.MustParseAddr(ip).AsSlice()...)
		}
	}
	select {
	case <-ctx.Done():
	case <-time.After(a.Delay):
		_, _ = s.conn.WriteTo(reply, to) // a failed write is like a lost packet
	}
}

// NewName returns a host name that this process has never looked up.
func NewName() string { return strings.ToLower(rand.Text()) + ".weir.test" }

// Proxy is an HTTP proxy that connects to 127.0.0.1, whichever host is requested.
type Proxy struct {
	Address string
	Tunnels atomic.Int32 // number of tunnels opened so far
	Status  atomic.Int32 // answers all requests in place of a tunnel; 0: none
}

// StartProxy starts a proxy that requires this value of Proxy-Authorization.
func StartProxy(t testing.TB, authorization string) *Proxy {
	p := new(Proxy)
	ctx, cancel := context.WithCancel(context.Background())
	var tunnels sync.WaitGroup
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tunnels.Add(1)
		defer tunnels.Done()
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != authorization {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if status := p.Status.Load(); status != 0 {
			w.WriteHeader(int(status))
			return
		}
		p.serveTunnel(ctx, w, r.URL.Port())
	}))
	t.Cleanup(func() {
		cancel()
		server.Close()
		tunnels.Wait()
	})
	p.Address = server.Listener.Addr().String()
	return p
}

func (p *Proxy) serveTunnel(ctx context.Context, w http.ResponseWriter, port string) {
	far, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", port))
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	defer far.Close()
	near, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	p.Tunnels.Add(1)
	ctx, end := context.WithCancel(ctx)
	defer end()
	// the copying below notices a broken connection
	_, _ = io.WriteString(near, "HTTP/1.1 200 Connection established\r\n\r\n")
	var copying sync.WaitGroup
	copying.Go(func() { _, _ = io.Copy(far, near); end() })
	copying.Go(func() { _, _ = io.Copy(near, far); end() })
	<-ctx.Done()
	_, _ = near.Close(), far.Close() // ends the copies
	copying.Wait()
}
