package mtls

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// State describes whom a node trusts, so that nodes can be compared. It contains no secret.
type State struct {
	CAs       []string // the pins of the trusted authorities, sorted
	Revoked   int      // how many certificates are revoked
	RevokedID string   // the same on all nodes that know of the same revocations; "": there are none
	Refused   string   // why the node does not use its present files, or ""
}

// State returns the authorities and revocations that the node currently uses. It first reloads the
// files if they have changed.
func (n *Node) State() State {
	n.currentMaterial()
	n.mu.Lock()
	m := n.current
	refused := n.refused
	n.mu.Unlock()
	state := State{Revoked: len(m.revoked), Refused: refused}
	for _, ca := range m.cas {
		state.CAs = append(state.CAs, Fingerprint(ca).String())
	}
	slices.Sort(state.CAs)
	state.CAs = slices.Compact(state.CAs)
	var serials []string
	for s := range m.revoked {
		serials = append(serials, fmt.Sprintf("%x/%s", s.authority, s.number))
	}
	if len(serials) > 0 {
		slices.Sort(serials)
		sum := sha256.Sum256(fmt.Append(nil, serials))
		state.RevokedID = fmt.Sprintf("%x", sum[:6])
	}
	return state
}
