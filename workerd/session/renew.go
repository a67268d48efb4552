package session

import (
	"errors"
	"sync"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

var errRenewed = errors.New("the worker's capability or features have changed")

// identity holds the worker's capability, the ids of its keys and its broken features, which may
// change while it runs.
type identity struct {
	mu         sync.Mutex
	capability capability.Capability
	keys       []string
	broken     []*pb.MissingFeature
	renewed    chan struct{} // closed and replaced whenever one of them changes
}

func newIdentity(c capability.Capability, keys []string) *identity {
	return &identity{capability: c, keys: keys, renewed: make(chan struct{})}
}

func (id *identity) get() (c capability.Capability, keys []string, renewed <-chan struct{}) {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.capability, id.keys, id.renewed
}

func (id *identity) currentCapability() capability.Capability {
	c, _, _ := id.get()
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
	p.capability = c
	p.keys = keys
	close(p.renewed)
	p.renewed = make(chan struct{})
}

// SetBroken tells the cluster which features of jobs do not work at present, besides Config.Missing.
// The session reconnects, as after Renew.
func (s *Session) SetBroken(features []*pb.MissingFeature) {
	p := s.identity
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = features
	close(p.renewed)
	p.renewed = make(chan struct{})
}

func (id *identity) brokenFeatures() []*pb.MissingFeature {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.broken
}
