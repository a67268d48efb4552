package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/proto/mtls"
)

const (
	// maxReserve is how many file descriptors are kept free from workers' connections, for other
	// callers. The reserve is at most an eighth of the process's limit.
	maxReserve = 1024
	// shortageMemory is how long a node warns after it has refused a connection for lack of descriptors.
	shortageMemory = 2 * time.Minute
)

var errFewDescriptors = errors.New("the node is short of file descriptors")

// descriptorUse is the number of a new connection's file descriptor, and the process's limit. The kernel gives out the
// lowest free number, so at least that many files are open, whatever has opened them. The zero value means no limit.
type descriptorUse struct{ number, limit uint64 }

// ceilings returns the file descriptor numbers from which a node refuses, in this order, workers'
// spare connections, all connections of workers, and all callers without a certificate. The
// descriptors above the last ceiling are left for other nodes and for the node's own files.
func (u descriptorUse) ceilings() (spareConns, workers, clients uint64) {
	reserve := min(u.limit/8, maxReserve)
	return u.limit - u.limit/4, u.limit - reserve, u.limit - reserve/2
}

// descriptorGuard keeps the last file descriptors for the callers that a node needs most.
type descriptorGuard struct {
	measure func(net.Conn) descriptorUse
	last    atomic.Pointer[shortage]
}

type shortage struct {
	at    time.Time
	limit uint64
}

// checkRoom returns an error if a connection's file descriptor number is at or above ceiling.
func (g *descriptorGuard) checkRoom(use descriptorUse, ceiling uint64) error {
	if use.limit == 0 || use.number < ceiling {
		return nil
	}
	g.last.Store(&shortage{at: time.Now(), limit: use.limit})
	return errFewDescriptors
}

// refuseWorkers makes the handshakes of workers fail early while descriptors are short. Workers then see a busy node.
func (g *descriptorGuard) refuseWorkers(config *tls.Config) *tls.Config {
	guarded := config.Clone()
	guarded.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, mtls.ProtoWorker) {
			use := g.measure(hello.Conn.(*untrackingConn).CoalescingConn.Conn)
			spareConns, ceiling, _ := use.ceilings()
			if slices.Contains(hello.SupportedProtos, mtls.ProtoSpare) {
				ceiling = spareConns
			}
			if err := g.checkRoom(use, ceiling); err != nil {
				return nil, err
			}
		}
		return config.GetConfigForClient(hello)
	}
	return guarded
}

// checkClient returns an error if too few file descriptors are left for a caller without a
// certificate. It runs after the handshake, because only then can a client be told from another
// node.
func (g *descriptorGuard) checkClient(conn net.Conn) error {
	use := g.measure(conn)
	_, _, clients := use.ceilings()
	return g.checkRoom(use, clients)
}

// DescriptorWarning returns a text for the operator if the node has lately refused connections for lack of file descriptors, otherwise "".
func (m *Mux) DescriptorWarning() string {
	last := m.descriptors.last.Load()
	if last == nil || time.Since(last.at) > shortageMemory {
		return ""
	}
	return fmt.Sprintf("the node refuses some connections, because it may open only %d files: "+
		"raise LimitNOFILE in its systemd unit, or its 'ulimit -n', and restart it", last.limit)
}
