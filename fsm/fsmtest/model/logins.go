package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// admitRule refuses a new rule whose issuer would have no keys. Otherwise it stores the keys and the audience.
func (m *Model) admitRule(t *pb.Trust, c *pb.CreateCapability) fsm.Kind {
	_, isKnown := m.issuers[t.Issuer]
	if !isKnown && c.GetIssuer() == nil {
		return fsm.Conflict
	}
	if !isKnown || c.GetIssuer().GetFromFile() {
		m.issuers[t.Issuer] = c.GetIssuer()
	}
	if m.audience == "" {
		m.audience = c.GetAudience()
	}
	return ""
}

func (m *Model) dropUnusedIssuers() {
	maps.DeleteFunc(m.issuers, func(url string, _ *pb.Issuer) bool {
		return !slices.ContainsFunc(m.caps, func(c *fsm.Capability) bool { return c.Revoked == 0 && c.Trust.GetIssuer() == url })
	})
}

func (m *Model) setIssuer(c *pb.SetIssuer) fsm.Result {
	old, ok := m.issuers[c.Issuer.Url]
	switch {
	case !ok:
		return refuse(fsm.NotFound)
	case showIssuer(old) == showIssuer(c.Issuer), c.IsRefresh && old.FromFile:
		return fsm.Result{Repeat: true}
	}
	m.issuers[c.Issuer.Url] = c.Issuer
	return fsm.Result{}
}

func (m *Model) addLogin(c *pb.AddLogin) fsm.Result {
	isRule := func(cp *fsm.Capability) bool { return cp.ID == c.Capability && cp.Trust != nil && cp.Revoked == 0 }
	hasToken := func(cp *fsm.Capability) bool { return cp.Token == fsm.Digest(c.TokenSha256) }
	switch {
	case c.ValidForMs <= 0:
		return refuse(fsm.Invalid)
	case !slices.ContainsFunc(m.caps, isRule):
		return refuse(fsm.Refused)
	case slices.ContainsFunc(m.caps, hasToken):
		return refuse(fsm.Conflict)
	}
	m.logins[string(c.TokenSha256)] = &pb.Login{TokenSha256: c.TokenSha256, Capability: c.Capability, ExpiresMs: m.now + c.ValidForMs, Who: c.Who}
	return fsm.Result{}
}

func showIssuer(i *pb.Issuer) string {
	return fmt.Sprintf("%s %q from file %v", i.Url, i.Keys, i.FromFile)
}

func showLogin(l *pb.Login) string {
	return fmt.Sprintf("%.4x %s until %d as %s", l.TokenSha256, l.Capability, l.ExpiresMs, l.Who)
}

func valuesByKey[V any](all map[string]V) (values []V) {
	for _, key := range slices.Sorted(maps.Keys(all)) {
		values = append(values, all[key])
	}
	return values
}

// setLifetime sets the dates of expiry, and reports whether the capability may have them.
func (m *Model) setLifetime(c *fsm.Capability, ms int64) bool {
	mayExpire := []pb.CapabilityKind{pb.CapabilityKind_CAPABILITY_SUBMIT, pb.CapabilityKind_CAPABILITY_READ, pb.CapabilityKind_CAPABILITY_OPERATOR}
	if ms < 0 || (ms > 0 && !slices.Contains(mayExpire, c.Kind)) {
		return false
	}
	c.Expires, c.WarnsFrom = 0, 0
	if ms > 0 {
		c.Expires = m.now + ms
		c.WarnsFrom = max(c.Expires-fsm.ExpiryNotice, c.Expires-ms/4)
	}
	return true
}

func (m *Model) setExpiry(c *pb.SetExpiry) fsm.Result {
	i := slices.IndexFunc(m.caps, func(cp *fsm.Capability) bool { return cp.ID == c.Id })
	if i < 0 {
		return refuse(fsm.NotFound)
	}
	before := showCapability(m.caps[i])
	switch {
	case m.caps[i].Revoked != 0:
		return refuse(fsm.Refused)
	case !m.setLifetime(m.caps[i], c.ValidForMs):
		return refuse(fsm.Invalid)
	}
	return fsm.Result{ID: c.Id, Repeat: showCapability(m.caps[i]) == before}
}

func (m *Model) noteUsed(c *pb.NoteUsed) fsm.Result {
	if m.usesSince == 0 {
		m.usesSince = m.now
	}
	for _, cp := range m.caps {
		if slices.Contains(c.Ids, cp.ID) {
			cp.Used = m.now
		}
	}
	return fsm.Result{}
}
