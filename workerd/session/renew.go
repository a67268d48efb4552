package session

import (
	"errors"
	"sync"

	"github.com/weirbuild/weir/proto/capability"
)

var errRenewed = errors.New("the worker's capability was reloaded")

// identity holds the worker's capability and the ids of its keys, which may change while it
// runs.
type identity struct {
	mu         sync.Mutex
	capability capability.Capability
	keys       []string
	renewed    chan struct{} // closed and replaced whenever the capability is reloaded
}

func newIdentity(c capability.Capability, keys []string) *identity {
	return &identity{capability: c, keys: keys, renewed: make(chan struct{})}
}

func (p *identity) get() (c capability.Capability, keys []string, renewed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.capability, p.keys, p.renewed
}

func (p *identity) currentCapability() capability.Capability {
	c, _, _ := p.get()
	return c
}

// Capability returns the capability that the session uses now.
func (s *Session) Capability() capability.Capability { return s.identity.currentCapability() }

// Renew makes the session use another capability and tell the cluster which keys the worker now holds.
// The session reconnects, as after a lost stream; running jobs continue.
func (s *Session) Renew(c capability.Capability, keys []string) {
	p := s.identity
	p.mu.Lock()
	defer p.mu.Unlock()
	p.capability, p.keys = c, keys
	close(p.renewed)
	p.renewed = make(chan struct{})
}
