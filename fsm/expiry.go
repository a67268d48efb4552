package fsm

import (
	"errors"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// Expiry is a comparison with the state's time, and changes no record. So a later date, or an earlier time,
// makes the same capability work again.

const (
	// MaxLifetime is the longest time for which a capability that expires can be valid, in ms.
	MaxLifetime = 10 * MaxDuration
	// ExpiryNotice is how long before its expiry a capability gets warnings, in ms. A short lifetime has
	// them only in its last quarter.
	ExpiryNotice = 14 * 24 * 3600 * 1000
)

var errCannotExpire = errors.New("only submit, read and operator capabilities can expire: " +
	"an admin could make a new one, and any other would stop a pool or the backups")

func (c *Capability) mayExpire() bool {
	return c.Kind == pb.CapabilityKind_CAPABILITY_SUBMIT || c.Kind == pb.CapabilityKind_CAPABILITY_READ ||
		c.Kind == pb.CapabilityKind_CAPABILITY_OPERATOR
}

// HasExpired reports whether the capability has expired at a time.
func (c *Capability) HasExpired(now int64) bool { return c.Expires != 0 && now >= c.Expires }

// ExpiresSoon reports whether the capability still works, but its holder should be warned.
func (c *Capability) ExpiresSoon(now int64) bool {
	return c.Revoked == 0 && now >= c.WarnsFrom && now < c.Expires
}

// setLifetime makes a capability that is not stored yet expire in ms from now, or never if that is 0.
func (c *Capability) setLifetime(now, ms int64) error {
	switch {
	case ms < 0 || ms > MaxLifetime:
		return errors.New("the time until it expires must be positive, and at most ten years")
	case ms == 0:
		c.Expires = 0
		c.WarnsFrom = 0
	case !c.mayExpire():
		return errCannotExpire
	default:
		c.Expires = now + ms
		c.WarnsFrom = c.Expires - min(ExpiryNotice, ms/4)
	}
	return nil
}

func (s *State) setExpiry(c *pb.SetExpiry) Result {
	old, ok := s.Capability(c.GetId())
	if !ok {
		return Result{Refusal: noCapability(c.GetId())}
	}
	if old.Revoked != 0 {
		return refuse(Refused, "capability %s was revoked, which is final: make a new one with weir cap create", old.ID)
	}
	next := *old
	if err := next.setLifetime(s.now, c.GetValidForMs()); err != nil {
		return refuse(Invalid, "capability %s: %v", old.ID, err)
	}
	s.caps.replace(next)
	return Result{ID: old.ID, Repeat: next.Expires == old.Expires && next.WarnsFrom == old.WarnsFrom}
}

// noteUsed ignores unknown capabilities, since their records may have been removed since their use.
func (s *State) noteUsed(c *pb.NoteUsed) Result {
	if s.caps.usesSince == 0 {
		s.caps.usesSince = s.now
	}
	for _, id := range c.GetIds() {
		if old, ok := s.Capability(id); ok {
			next := *old
			next.Used = s.now
			s.caps.replace(next)
		}
	}
	return Result{}
}

// UsesSince returns since when the uses of capabilities are recorded, or 0 if they are not yet.
func (s *State) UsesSince() int64 { return s.caps.usesSince }

// keepDates gives the capabilities of a restored state the dates of the state that it replaces, so that a
// restore neither extends a capability nor undoes an extension.
func (s *State) keepDates(old *State) {
	s.caps.usesSince = old.caps.usesSince // a lost cluster's last uses are in no snapshot
	for _, own := range slices.Collect(s.caps.all()) {
		if newer, ok := old.CapabilityByHash(own.Token[:]); ok && newer.Kind == own.Kind {
			next := *own
			next.Expires = newer.Expires
			next.WarnsFrom = newer.WarnsFrom
			next.Used = max(own.Used, newer.Used)
			s.caps.replace(next)
		}
	}
}
