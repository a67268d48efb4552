//go:build linux

package overlay

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
)

// FindPreservedCacheTime implements container.SharingStore.
func (s *Store) FindPreservedCacheTime() time.Time {
	s.preserved.mu.Lock()
	defer s.preserved.mu.Unlock()
	return s.preserved.newest
}

// preservedTime is the newest time that a file has brought with it into a cache. It is kept in a file, in RFC 3339.
type preservedTime struct {
	file string

	mu     sync.Mutex
	newest time.Time
}

func loadPreservedTime(root string) *preservedTime {
	p := &preservedTime{file: filepath.Join(root, "preserved-time")}
	text, err := os.ReadFile(p.file)
	if err == nil {
		err = p.newest.UnmarshalText(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.newest = time.Now() // A time that is too late only costs copies.
	}
	return p
}

// recordLayer must be called before other steps can see a draft's upper layer.
func (p *preservedTime) recordLayer(upper string) error {
	found, err := findPreservedTime(upper)
	if err != nil {
		return fmt.Errorf("read the times of its files: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !found.After(p.newest) {
		return nil
	}
	if err := osfile.ReplaceFile(p.file, []byte(found.UTC().Format(time.RFC3339Nano))); err != nil {
		return err
	}
	p.newest = found
	return nil
}

// findPreservedTime returns the newest time of a file that is older than its inode, or zero. Directories do not
// count, because overlayfs copies them up with their times whenever something below them changes.
func findPreservedTime(upper string) (newest time.Time, err error) {
	root, err := os.OpenRoot(upper)
	if err != nil {
		return newest, err
	}
	defer root.Close()
	err = tree.Walk(root, func(dir tree.Dir, name string, stat tree.Stat) error {
		modified := time.Unix(0, stat.Modified)
		if stat.Mode.IsDir() || stat.Modified >= stat.Changed || !modified.After(newest) {
			return nil
		}
		born, err := dir.ReadBirthTime(path.Base(name))
		if err == nil && stat.Modified < born {
			newest = modified
		}
		return err
	})
	return newest, err
}
