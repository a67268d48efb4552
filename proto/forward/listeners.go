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

// probeTimeout is ample for a connection on loopback. Windows takes seconds to report a refusal.
const probeTimeout = 100 * time.Millisecond

// Port is a port of this machine that leads to a port of a job.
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
	port   uint16 // in the job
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
			case address.Is4() || isAddressInUse(err): // otherwise the machine has no IPv6
				l.Close()
				return nil, fmt.Errorf("cannot listen on port %d of this machine (%s)", port.Local, describeDialError(err))
			}
		}
	}
	return l, nil
}

func listenAt(address netip.AddrPort) (*net.TCPListener, error) {
	if runtime.GOOS != "linux" { // other systems let a socket take one address from a server that listens on all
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
		if err != nil { // it is closed, or this process has no file left for now
			select {
			case <-l.closed:
				return
			case <-time.After(dialInterval):
				continue
			}
		}
		_ = socket.SetLinger(0) // closing it is then a reset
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
