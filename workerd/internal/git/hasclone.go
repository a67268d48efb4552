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
	return strings.TrimSuffix(filepath.Base(s.cloneOf(r, nil).bare), ".git")
}

// HasClone reports whether a clone still exists, with or without history.
func (s *Source) HasClone(clone string) bool {
	for _, suffix := range []string{".git", "-shallow.git"} {
		if _, err := os.Stat(filepath.Join(s.dir, clone+suffix)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}
