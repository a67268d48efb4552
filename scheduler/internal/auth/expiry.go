package auth

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/reason"
)

// DescribeExpiry says when a capability expires or has expired, and how to extend it.
func DescribeExpiry(c *fsm.Capability, now int64) string {
	verb := "expires"
	if c.HasExpired(now) {
		verb = "expired"
	}
	return fmt.Sprintf("capability %s %s at %s: an admin can extend it with `weir cap expire %[1]s 90d`",
		c.ID, verb, time.UnixMilli(c.Expires).UTC().Format(time.RFC3339))
}

// warningHeader returns the header that warns a caller of its capability's expiry.
func (id Identity) warningHeader() metadata.MD {
	return metadata.Pairs(reason.MetaExpiry, id.expiryWarning)
}

// uses holds the capabilities that have made calls on this node while it led.
type uses struct {
	mu  sync.Mutex
	ids map[string]struct{}
}

func (g *Guard) noteUse(capability string) {
	if capability == "" || !g.Leads() {
		return
	}
	g.uses.mu.Lock()
	defer g.uses.mu.Unlock()
	if g.uses.ids == nil {
		g.uses.ids = map[string]struct{}{}
	}
	g.uses.ids[capability] = struct{}{}
}

// ListUsed returns the capabilities that hold streams, or have made calls since ForgetUses. They are sorted.
func (g *Guard) ListUsed() []string {
	ids := g.streams.capabilityIDs()
	g.uses.mu.Lock()
	defer g.uses.mu.Unlock()
	ids = slices.AppendSeq(ids, maps.Keys(g.uses.ids))
	slices.Sort(ids)
	return slices.Compact(ids)
}

// ForgetUses forgets the calls of capabilities whose use has been recorded.
func (g *Guard) ForgetUses(ids []string) {
	g.uses.mu.Lock()
	defer g.uses.mu.Unlock()
	for _, id := range ids {
		delete(g.uses.ids, id)
	}
}

func (g *Guard) hasExpired(id string) (has bool) {
	g.State.View(func(s *fsm.State) {
		c, ok := s.Capability(id)
		has = ok && c.HasExpired(s.Now())
	})
	return has
}
