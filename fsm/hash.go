package fsm

import (
	"crypto/sha256"
	"io"
)

// Hash returns a hash of the state. It is equal on nodes that applied the same commands. It
// costs as much as a snapshot, so use a Clone if commands must not wait.
func (s *State) Hash() Digest {
	h := sha256.New()
	if _, err := s.WriteTo(struct{ io.Writer }{h}); err != nil {
		panic("fsm: hash: " + err.Error()) // the hash itself never fails, so a record cannot be encoded
	}
	return Digest(h.Sum(nil))
}
