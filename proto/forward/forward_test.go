package forward

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
)

// fixture is a tunnel and its relay, with a server on the forwarded port.
type fixture struct {
	*testing.T
	local   string
	server  *net.TCPListener
	notices chan string
	cut     func() // ends the stream
}

func listenOnAnyPort(t *testing.T, host string) (*net.TCPListener, uint16) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil && host == "::1" {
		t.Skip("needs IPv6")
	}
	testenv.Must(t, err)
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener), l.Addr().(*net.TCPAddr).AddrPort().Port()
}

func startTunnel(t *testing.T, remote uint16, from io.ReadCloser, to io.WriteCloser) (*fixture, <-chan error) {
	local, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	f, ended := &fixture{T: t, local: local, notices: make(chan string, 10)}, make(chan error, 1)
	listeners, err := Listen([]Port{{netip.MustParseAddrPort(f.local).Port(), remote}})
	testenv.Must(t, err)
	tunnel := &Tunnel{Listeners: listeners, Ready: func() {}, Notice: func(line string) { f.notices <- line }}
	var running sync.WaitGroup
	running.Go(func() { ended <- tunnel.Run(from, to) })
	f.cut = func() { from.Close() }
	t.Cleanup(func() { f.cut(); running.Wait(); listeners.Close() })
	return f, ended
}

func newFixture(t *testing.T, serverHost string) *fixture {
	server, port := listenOnAnyPort(t, serverHost)
	relayInput, toRelay := io.Pipe()
	fromRelay, relayOutput := io.Pipe()
	var relay sync.WaitGroup
	t.Cleanup(relay.Wait)
	targets := []netip.AddrPort{netip.MustParseAddrPort(server.Addr().String())}
	relay.Go(func() { _ = Relay(relayInput, relayOutput, targets) }) // the stream may be cut anywhere
	f, _ := startTunnel(t, port, fromRelay, toRelay)
	f.server = server
	return f
}

func (f *fixture) dial() *net.TCPConn {
	c, err := net.Dial("tcp", f.local)
	testenv.Must(f.T, err)
	return f.adopt(c)
}

func (f *fixture) accept() *net.TCPConn {
	c, err := f.server.Accept()
	testenv.Must(f.T, err)
	return f.adopt(c)
}

func (f *fixture) adopt(c net.Conn) *net.TCPConn {
	f.Cleanup(func() { c.Close() })
	testenv.Must(f.T, c.SetDeadline(time.Now().Add(2*time.Minute)))
	return c.(*net.TCPConn)
}

// connect returns both ends of a connection, after a byte has gone each way.
func (f *fixture) connect() (user, server *net.TCPConn) {
	user, server = f.dial(), f.accept()
	for from, to := range map[net.Conn]net.Conn{user: server, server: user} {
		_, writeErr := from.Write([]byte{1})
		_, readErr := to.Read(make([]byte, 1))
		testenv.Must(f.T, errors.Join(writeErr, readErr))
	}
	return user, server
}

func (f *fixture) expectReset(c net.Conn, before string) {
	f.Helper()
	got, err := io.ReadAll(c)
	if timeout, ok := errors.AsType[net.Error](err); err == nil || (ok && timeout.Timeout()) || !strings.HasPrefix(before, string(got)) {
		f.Errorf("read %q and %v, want %q and a reset", got, err, before)
	}
}

// The server answers only after the end of the request, so this needs a half-closed connection.
func TestConnectionsCarryExactBytes(t *testing.T) {
	f, random := newFixture(t, "127.0.0.1"), rand.NewChaCha8([32]byte{1})
	var all sync.WaitGroup
	for i := range 40 {
		user, server := f.connect()
		data := make([]byte, i*i*window/1000)
		_, _ = random.Read(data)
		all.Go(func() {
			request, _ := io.ReadAll(server)
			_, _ = server.Write(request)
			server.Close()
		})
		all.Go(func() {
			_, writeErr := user.Write(data)
			closeErr := user.CloseWrite()
			got, err := io.ReadAll(user)
			if err = errors.Join(writeErr, closeErr, err); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%d of %d bytes have come back: %v", len(got), len(data), err)
			}
		})
	}
	all.Wait()
}

// fillConnection writes until a write has to wait, and returns how much it has written.
func fillConnection(c net.Conn) (written int) {
	for chunk := make([]byte, 64<<10); written < 1<<30; {
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		n, err := c.Write(chunk)
		written += n
		if err != nil {
			break
		}
	}
	return written
}

func TestUnreadConnectionStallsOnlyItself(t *testing.T) {
	f := newFixture(t, "127.0.0.1")
	user, server := f.connect()
	down, up := fillConnection(server), fillConnection(user)
	if max(down, up) > 100<<20 {
		t.Errorf("%d and %d bytes were taken although nobody reads", down, up)
	}
	f.connect()
	_, err := io.CopyN(io.Discard, user, int64(down))
	testenv.Must(t, err)
}

func TestResetStaysAReset(t *testing.T) {
	f := newFixture(t, "127.0.0.1")
	for i := range 40 {
		from, to := f.connect()
		if i%2 == 0 {
			from, to = to, from
		}
		_, err := from.Write([]byte("half"))
		testenv.Must(t, errors.Join(err, from.SetLinger(0), from.Close()))
		f.expectReset(to, "half")
	}
}

// A write in progress consumes the kernel's reset error, so the read sees only EOF. That must not
// count as a clean end.
func TestResetDuringAWriteIsNoCleanEnd(t *testing.T) {
	l, _ := listenOnAnyPort(t, "127.0.0.1")
	f := &fixture{T: t, local: l.Addr().String(), server: l}
	peer, socket := f.connect()
	testenv.Must(t, errors.Join(peer.SetLinger(0), peer.Close()))
	c := newConnection(0, &sender{to: io.Discard})
	c.socket = socket
	defer c.closeSocket()
	testenv.WaitUntil(t, "a write to fail", func() bool { return !c.writeToSocket([]byte{1}) })
	if c.copyFromSocket() {
		t.Error("the connection has come to a clean end")
	}
}

func TestCutStreamResetsBothEnds(t *testing.T) {
	f := newFixture(t, "127.0.0.1")
	user, server := f.connect()
	_, unread := f.connect()
	fillConnection(unread)
	f.cut()
	f.expectReset(user, "")
	f.expectReset(server, "")
}

func TestServerThatComesAndGoes(t *testing.T) {
	f := newFixture(t, "127.0.0.1")
	f.server.Close()
	f.expectReset(f.dial(), "")
	if line := testenv.Receive(t, f.notices); !strings.Contains(line, "cannot reach port") || !strings.Contains(line, "refused") {
		t.Errorf("notice %q", line)
	}
	server, err := net.ListenTCP("tcp", f.server.Addr().(*net.TCPAddr))
	testenv.Must(t, err)
	defer server.Close()
	f.server = server
	f.connect()
}

func TestConnectionsBeyondTheLimitWait(t *testing.T) {
	f := newFixture(t, "127.0.0.1")
	user, server := f.connect()
	for range MaxConnections - 1 {
		f.connect()
	}
	if line := testenv.Receive(t, f.notices); !strings.Contains(line, "further ones wait") {
		t.Errorf("notice %q", line)
	}
	_, err := f.dial().Write([]byte("late"))
	testenv.Must(t, errors.Join(err, user.Close(), server.Close()))
	_, err = io.ReadFull(f.accept(), make([]byte, len("late")))
	testenv.Must(t, err)
}

func TestAbandonedConnectionsMakeRoom(t *testing.T) {
	f := newFixture(t, "127.0.0.1")
	waitingUser, slowServer := f.connect()
	testenv.Must(t, waitingUser.CloseWrite())
	for range MaxConnections - 1 {
		user, server := f.connect()
		testenv.Must(t, user.CloseWrite())
		_, err := io.ReadAll(server)
		// With linger 0, the kernel resets the connection at once instead of after a minute.
		testenv.Must(t, errors.Join(err, user.SetLinger(0), user.Close()))
	}
	testenv.Must(t, f.server.SetDeadline(time.Now().Add(time.Minute)))
	f.connect()
	_, err := slowServer.Write([]byte("answer"))
	testenv.Must(t, errors.Join(err, slowServer.Close()))
	if got, err := io.ReadAll(waitingUser); string(got) != "answer" || err != nil {
		t.Errorf("a connection that was only half closed has got %q: %v", got, err)
	}
}

func TestListenersTakeBothLoopbackAddresses(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		_, port := listenOnAnyPort(t, host)
		if l, err := Listen([]Port{{port, 1}}); err == nil {
			l.Close()
			t.Errorf("no error for a port that is taken at %s", host)
		}
	}
	f := newFixture(t, "::1")
	f.local = strings.Replace(f.local, "127.0.0.1", "[::1]", 1)
	f.connect()
}

func TestTunnelDoesNotTrustItsRelay(t *testing.T) {
	for name, messages := range map[string][]message{
		"another connection": {{kind: kindData, id: 7}},
		"its own connection": {{kind: kindOpen}},
		"too much credit":    {{kind: kindCredit, value: 1}},
		"data after the end": {{kind: kindEnd}, {kind: kindData}},
		"closed twice":       {{kind: kindClosed}, {kind: kindClosed}},
		"a long message":     {{kind: kindData, data: make([]byte, maxDataBytes+1)}},
	} {
		t.Run(name, func(t *testing.T) {
			relayInput, toRelay := io.Pipe()
			fromRelay, relayOutput := io.Pipe()
			f, ended := startTunnel(t, 1, fromRelay, toRelay)
			relay := sender{to: relayOutput}
			relay.sendMessage(newHello())
			user := f.dial()
			_, err := io.ReadFull(relayInput, make([]byte, headerBytes))
			testenv.Must(t, err)
			for _, m := range messages {
				relay.sendMessage(m)
			}
			user.Close()
			if err := testenv.Receive(t, ended); !errors.Is(err, errProtocol) {
				t.Errorf("the tunnel has ended with %v", err)
			}
		})
	}
	c, taken := newConnection(0, nil), 0
	for taken <= window && c.acceptMessage(message{kind: kindData, data: make([]byte, 1024)}) == nil {
		taken += 1024
	}
	if taken != window {
		t.Errorf("a connection takes %d bytes without credit, want %d", taken, window)
	}
}
