package forward

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// probeTimeout limits the test connection that checks whether a port is in use. It is ample for
// loopback. Without it, Windows takes seconds to report a refusal.
const probeTimeout = 100 * time.Millisecond

// Port maps a port on this machine to a port in a job.
type Port struct{ Local, Remote uint16 }

// Loopback returns the addresses to which localhost may resolve.
func Loopback() []netip.Addr {
	return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
}

// Listeners are the local ends of forwarded ports. Their connections wait until a Tunnel takes them.
type Listeners struct {
	ports     []Port
	sockets   []*net.TCPListener
	arrivals  chan arrival
	closed    chan struct{}
	close     sync.Once
	accepting sync.WaitGroup
}

// arrival is a connection that has been accepted.
type arrival struct {
	socket *net.TCPConn
	port   uint16 // the destination port in the job
}

// Listen listens on the ports, at each loopback address that this machine has. The caller must call Close.
func Listen(ports []Port) (*Listeners, error) {
	l := &Listeners{ports: ports, arrivals: make(chan arrival), closed: make(chan struct{})}
	for _, port := range ports {
		for _, address := range Loopback() {
			socket, err := listenAt(netip.AddrPortFrom(address, port.Local))
			switch {
			case err == nil:
				l.sockets = append(l.sockets, socket)
				l.accepting.Go(func() { l.acceptConnections(socket, port.Remote) })
			case address.Is4() || isAddressInUse(err):
				// Any other error on ::1 means that the machine has no IPv6, which is fine.
				l.Close()
				return nil, fmt.Errorf("cannot listen on port %d of this machine (%s)", port.Local, describeDialError(err))
			}
		}
	}
	return l, nil
}

func listenAt(address netip.AddrPort) (*net.TCPListener, error) {
	if runtime.GOOS != "linux" {
		// Check for a server first. Other systems let a socket bind one address even if a server
		// listens on the wildcard address.
		if probe, err := net.DialTimeout("tcp", address.String(), probeTimeout); err == nil {
			return nil, errors.Join(syscall.EADDRINUSE, probe.Close())
		}
	}
	return net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
}

func isAddressInUse(err error) bool {
	const windowsAddressInUse = syscall.Errno(10048)
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, windowsAddressInUse)
}

func (l *Listeners) acceptConnections(listener *net.TCPListener, port uint16) {
	for {
		socket, err := listener.AcceptTCP()
		if err != nil { // The listener is closed, or this process is out of file descriptors for now.
			select {
			case <-l.closed:
				return
			case <-time.After(dialInterval):
				continue
			}
		}
		_ = socket.SetLinger(0) // make Close send a TCP reset
		select {
		case l.arrivals <- arrival{socket, port}:
		case <-l.closed:
			_ = socket.Close()
			return
		}
	}
}

// RemotePorts returns the job's ports, sorted and each once.
func (l *Listeners) RemotePorts() []uint32 {
	var ports []uint32
	for _, port := range l.ports {
		ports = append(ports, uint32(port.Remote))
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// Close frees the ports, and resets the connections that no tunnel has taken. It may be called again.
func (l *Listeners) Close() {
	l.close.Do(func() { close(l.closed) })
	for _, socket := range l.sockets {
		_ = socket.Close() // it may be closed already
	}
	l.accepting.Wait()
}
