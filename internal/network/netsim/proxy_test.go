//go:build linux

package netsim

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/internal/testenv"
)

// connectOverPath returns a proxy, its target, and both ends of a connection through it.
func connectOverPath(t *testing.T, path Path) (p *Proxy, target net.Listener, near, far net.Conn) {
	address, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	target, err = net.Listen("tcp", address)
	testenv.Must(t, err)
	t.Cleanup(func() { target.Close() })
	p, err = StartProxy(address, path)
	testenv.Must(t, err)
	t.Cleanup(p.Close)
	deadline := time.Now().Add(time.Minute)
	testenv.Must(t, target.(*net.TCPListener).SetDeadline(deadline))
	near, err = net.Dial("tcp", p.Address)
	testenv.Must(t, err)
	far, err = target.Accept()
	testenv.Must(t, err)
	for _, conn := range []net.Conn{near, far} {
		testenv.Must(t, conn.SetDeadline(deadline))
		t.Cleanup(func() { conn.Close() })
	}
	return p, target, near, far
}

func TestProxyDelaysAndLimitsData(t *testing.T) {
	var up Link
	up.SetRate(100_000)
	begun := time.Now()
	_, _, near, far := connectOverPath(t, Path{RoundTrip: 100 * time.Millisecond, Up: &up})
	sent := bytes.Repeat([]byte("0123456789"), 1000)
	_, err := near.Write(sent)
	testenv.Must(t, err)
	near.Close()
	got, err := io.ReadAll(far)
	if err != nil || !bytes.Equal(got, sent) || up.Sent() != int64(len(sent)) {
		t.Errorf("%d bytes have arrived, and %d were counted: %v", len(got), up.Sent(), err)
	}
	if took := time.Since(begun); took < 250*time.Millisecond {
		t.Errorf("the handshake, the transfer and the way there took only %v", took)
	}
}

func TestProxyRefusesWhileItsTargetDoes(t *testing.T) {
	p, target, near, far := connectOverPath(t, Path{})
	target.Close()
	far.Close()
	_, err := io.ReadAll(near)
	testenv.Must(t, err)
	if _, err := net.Dial("tcp", p.Address); !syserr.IsConnectionRefused(err) {
		t.Fatalf("dial a proxy whose target is down: %v", err)
	}
	target, err = net.Listen("tcp", target.Addr().String())
	testenv.Must(t, err)
	defer target.Close()
	testenv.WaitForSuccess(t, "the proxy to listen again", func() error {
		conn, err := net.Dial("tcp", p.Address)
		if err == nil {
			conn.Close()
		}
		return err
	})
}
