package dialtest

import (
	"context"
	"net"
	"sync"
	"syscall"

	"google.golang.org/grpc/test/bufconn"
)

// Memory is a network within the process. It is for tests on the fake clock of testing/synctest, which stands
// still while a goroutine waits on a socket. The zero value is ready.
type Memory struct {
	mu        sync.Mutex
	listeners map[string]*bufconn.Listener // by address
}

// Listen returns a listener with a new address.
func (m *Memory) Listen() net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.listeners == nil {
		m.listeners = map[string]*bufconn.Listener{}
	}
	l := memoryListener{bufconn.Listen(64 << 10), &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1 + len(m.listeners)}}
	m.listeners[l.address.String()] = l.Listener
	return l
}

// Dial connects to a listener of this network.
func (m *Memory) Dial(ctx context.Context, address string) (net.Conn, error) {
	m.mu.Lock()
	l := m.listeners[address]
	m.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	return l.DialContext(ctx)
}

type memoryListener struct {
	*bufconn.Listener
	address net.Addr
}

func (l memoryListener) Addr() net.Addr { return l.address }
