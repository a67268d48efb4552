package outage

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// maxHistory is how many subjects Trim keeps.
const maxHistory = 10_000

// History records the repositories from which this worker has fetched, and outlasts restarts and
// the pruning of caches. Each has an empty file, named by a hash. A nil History records nothing.
type History struct {
	Dir string // made when it is needed
}

// PublicSubject returns the subject under which a repository's success without a login is recorded too.
func PublicSubject(subject string) string { return "public " + subject }

// HasWorked reports whether RecordSuccess was called for the subject.
func (h *History) HasWorked(subject string) bool {
	if h == nil {
		return false
	}
	_, err := os.Stat(h.fileOf(subject))
	return err == nil
}

// RecordSuccess records that a fetch has succeeded. An error only means that later waits may be shorter.
func (h *History) RecordSuccess(subject string) error {
	if h == nil {
		return nil
	}
	file := h.fileOf(subject)
	now := time.Now()
	if os.Chtimes(file, now, now) == nil {
		return nil
	}
	if err := os.MkdirAll(h.Dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(file, nil, 0o600)
}

var historyFile = lazyregexp.New(`^[0-9a-f]{32}$`)

func (h *History) fileOf(subject string) string {
	sum := sha256.Sum256([]byte(subject))
	return filepath.Join(h.Dir, fmt.Sprintf("%x", sum[:16]))
}

// Trim forgets all but the maxHistory subjects that have worked last.
func (h *History) Trim() error {
	entries, err := os.ReadDir(h.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(entries) <= maxHistory {
		return err
	}
	var files []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && historyFile.MatchString(entry.Name()) {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, old := range files[min(maxHistory, len(files)):] {
		if err := os.Remove(filepath.Join(h.Dir, old.Name())); err != nil {
			return err
		}
	}
	return nil
}
