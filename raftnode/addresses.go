package raftnode

import (
	"slices"
	"sync"
)

// maxHints limits how many reported member addresses may wait to be verified.
const maxHints = 64

// addressBook holds the new addresses of members that have moved, until Raft's configuration has
// them. Only a leader can change the configuration, but electing a leader may need the new
// addresses.
type addressBook struct {
	mu    sync.Mutex
	moved map[NodeID]relocation
	hints []string // addresses at which members were reported to be; not verified yet
}

// relocation is a member's verified new address. It applies only while the member's entry in Raft's
// configuration still equals stored, because any later change by a leader is newer.
type relocation struct {
	stored  Peer
	address string
}

// withCurrentAddress returns a member of the configuration with its present address.
func (b *addressBook) withCurrentAddress(stored Peer) Peer {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r, ok := b.moved[stored.ID]; ok && r.stored == stored {
		stored.Address = r.address
	}
	return stored
}

// hasFound reports whether the address book has verified that the member p moved to p.Address.
func (b *addressBook) hasFound(p Peer) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	r, ok := b.moved[p.ID]
	return ok && r.stored.Name == p.Name && r.address == p.Address
}

// recordMove records a member's verified new address.
func (b *addressBook) recordMove(stored Peer, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if address == stored.Address {
		delete(b.moved, stored.ID)
		return
	}
	if b.moved == nil {
		b.moved = map[NodeID]relocation{}
	}
	b.moved[stored.ID] = relocation{stored, address}
}

// dropOutdated forgets the new addresses of members whose entry in Raft's configuration has since
// changed or been removed.
func (b *addressBook) dropOutdated(stored []Peer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, r := range b.moved {
		if !slices.Contains(stored, r.stored) {
			delete(b.moved, id)
		}
	}
}

func (b *addressBook) addHint(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.hints) < maxHints && !slices.Contains(b.hints, address) {
		b.hints = append(b.hints, address)
	}
}

func (b *addressBook) takeHints() (addresses []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	addresses = b.hints
	b.hints = nil
	return addresses
}
