package git

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Clone returns the name of the clone for a request.
func (s *Source) Clone(r Request) string {
	if overSSH := s.cloneOverSSH(r, nil); overSSH != nil && s.HasClone(overSSH.name()) {
		return overSSH.name()
	}
	return s.cloneOf(r, nil).name()
}

func (c *clone) name() string { return strings.TrimSuffix(filepath.Base(c.bare), ".git") }

// HasClone reports whether a clone still exists, with or without history.
func (s *Source) HasClone(clone string) bool {
	for _, suffix := range []string{".git", "-shallow.git"} {
		if _, err := os.Stat(filepath.Join(s.dir, clone+suffix)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}
