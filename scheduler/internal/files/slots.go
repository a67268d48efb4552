package files

import (
	"context"
	"sync"

	"github.com/weirbuild/weir/proto/reason"
)

// slots limits the number of concurrent transfers, in total and for each party, such as a caller or
// a peer.
type slots struct {
	total, each, maxWaiting int

	mu      sync.Mutex
	used    int
	usedBy  map[string]int
	waiting []*slotRequest // oldest first
}

type slotRequest struct {
	party   string
	granted chan struct{}
}

// acquire waits for a slot. It refuses at once if maxWaiting requests are already waiting, or half
// that many from this party.
func (s *slots) acquire(ctx context.Context, party string) (release func(), err error) {
	r := &slotRequest{party, make(chan struct{})}
	if !s.enqueue(r) {
		return nil, refusal(reason.Busy, "the node is busy with other transfers: try again, or ask another node")
	}
	select {
	case <-r.granted:
		return func() { s.withdraw(r) }, nil
	case <-ctx.Done():
		s.withdraw(r)
		return nil, context.Cause(ctx)
	}
}

func (s *slots) enqueue(r *slotRequest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := 0
	for _, other := range s.waiting {
		if other.party == r.party {
			own++
		}
	}
	if !s.hasRoomLocked(r.party) && (len(s.waiting) >= s.maxWaiting || own >= s.maxWaiting/2) {
		return false
	}
	s.waiting = append(s.waiting, r)
	s.grantLocked(nil)
	return true
}

// withdraw ends a request, whether it was granted or not.
func (s *slots) withdraw(r *slotRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-r.granted:
		s.used--
		s.usedBy[r.party]--
		if s.usedBy[r.party] == 0 {
			delete(s.usedBy, r.party)
		}
	default:
	}
	s.grantLocked(r)
}

func (s *slots) hasRoomLocked(party string) bool { return s.used < s.total && s.usedBy[party] < s.each }

// grantLocked grants the requests for which there is room, and forgets the withdrawn one.
func (s *slots) grantLocked(withdrawn *slotRequest) {
	if s.usedBy == nil {
		s.usedBy = map[string]int{}
	}
	left := s.waiting[:0]
	for _, r := range s.waiting {
		switch {
		case r == withdrawn:
		case s.hasRoomLocked(r.party):
			s.used++
			s.usedBy[r.party]++
			close(r.granted)
		default:
			left = append(left, r)
		}
	}
	s.waiting = left
}
