//go:build linux

package overlay

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// FindLastCacheWrite implements container.SharingStore.
func (s *Store) FindLastCacheWrite() time.Time { return s.cacheWrites.findLast() }

// cacheWrites tracks the writes to the drafts of caches. A draft is known by its upper layer, which is empty
// until something is written.
type cacheWrites struct {
	mu        sync.Mutex
	isWritten map[string]bool // for each open draft; false: not when it was last checked
	lastEnd   time.Time       // of a draft with writes
}

func (w *cacheWrites) beginDraft(upper string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isWritten == nil {
		w.isWritten = map[string]bool{}
	}
	w.isWritten[upper] = false
}

// checkDraft records whether an open draft has writes.
func (w *cacheWrites) checkDraft(upper string) {
	isWritten := hasWrites(upper)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isWritten[upper] = isWritten
}

// endDraft forgets a draft. Its writes count from then on only if they were checked, as those of a committed draft are.
func (w *cacheWrites) endDraft(upper string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isWritten[upper] {
		w.lastEnd = time.Now()
	}
	delete(w.isWritten, upper)
}

func (w *cacheWrites) findLast() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	for upper, isWritten := range w.isWritten {
		if isWritten || hasWrites(upper) {
			return time.Now()
		}
	}
	return w.lastEnd
}

// hasWrites reports whether a draft's upper layer has entries, or cannot be read.
func hasWrites(upper string) bool {
	isEmpty, _ := osfile.IsEmptyDir(upper)
	return !isEmpty
}
