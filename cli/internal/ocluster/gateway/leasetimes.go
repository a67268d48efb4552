package gateway

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// leaseTimes holds each pool's lease time, and lets the pool's clients and workers be silent for that long.
type leaseTimes struct {
	mu     sync.Mutex
	byPool map[string]time.Duration
	conns  map[*vat.Conn]map[string]bool // the pools that each connection uses
}

func newLeaseTimes() *leaseTimes {
	return &leaseTimes{byPool: map[string]time.Duration{}, conns: map[*vat.Conn]map[string]bool{}}
}

// leaseTTL returns a pool's lease time, or 0 if it is unknown.
func (l *leaseTimes) leaseTTL(pool string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byPool[pool]
}

func (l *leaseTimes) recordPool(p *pb.Pool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ttl := time.Duration(p.Effective.GetLeaseTtlMs()) * time.Millisecond
	if l.byPool[p.Name] == ttl {
		return
	}
	l.byPool[p.Name] = ttl
	for conn, pools := range l.conns {
		if pools[p.Name] {
			conn.TolerateSilence(ttl)
		}
	}
}

// maxPoolsOfConn bounds the names that a peer can make the gateway remember.
const maxPoolsOfConn = 100

func (l *leaseTimes) addConn(conn *vat.Conn, pool string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns[conn] == nil {
		l.conns[conn] = map[string]bool{}
	}
	if len(l.conns[conn]) < maxPoolsOfConn && len(pool) <= fsm.MaxNameLen {
		l.conns[conn][pool] = true
	}
	conn.TolerateSilence(l.byPool[pool])
}

func (l *leaseTimes) removeConn(conn *vat.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
}
