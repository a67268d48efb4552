// Package cachehints tracks which of this worker's caches belong to each cache hint.
//
// When a cache is gone, it reports the hint until the cluster acknowledges it, even across restarts.
// It remembers a limited number of hints. It does not inspect caches itself: executors report whether
// a cache still exists.
//
// The design is described in docs/design/workerd.md.
package cachehints

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// maxHints is how many hints are remembered. If a hint is forgotten, the cluster prefers this
// worker for it until it forgets the hint, too.
const maxHints = 10_000

// Record holds a worker's cache hints. It is safe for concurrent use; only CheckCaches and Store
// may take long.
type Record struct {
	path     string
	isCached func(kind, name string) bool

	mu      sync.Mutex
	hints   map[string]entry
	changed bool // the hints differ from those in the file
}

// entry identifies the cache that builds with one hint have left.
type entry struct {
	Hint  string `json:"hint"`
	Lease uint64 `json:"lease"`          // of the latest attempt with this hint
	Kind  string `json:"kind"`           // the kind of job
	Name  string `json:"name"`           // the executor's name for the cache
	Gone  bool   `json:"gone,omitempty"` // the cache is gone; the cluster has not acknowledged that yet
}

// version is the file's format version. Version 1 was a bare list of hints.
const version = 2

type storedFile struct {
	Version int     `json:"version"`
	Hints   []entry `json:"hints"`
}

// Open reads the record from a file. kept reports whether the named cache of a job kind still exists.
// After an error, the record is empty but usable, unless the error is a *format.NewerError: then the
// file must not be overwritten.
func Open(path string, kept func(kind, name string) bool) (*Record, error) {
	b := &Record{path: path, isCached: kept, hints: map[string]entry{}}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	var all []entry
	if err == nil {
		all, err = decodeFile(path, text)
	}
	if err != nil {
		return b, fmt.Errorf("read cache hints: %w", err)
	}
	for _, r := range all {
		b.hints[r.Hint] = r
	}
	return b, nil
}

func decodeFile(path string, text []byte) (all []entry, err error) {
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("[")) { // version 1
		err = json.Unmarshal(text, &all)
		return all, err
	}
	var head struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(text, &head); err != nil {
		return nil, err
	}
	if err := dataformat.Check(path, head.Version, version); err != nil {
		return nil, err
	}
	var s storedFile
	err = json.Unmarshal(text, &s)
	return s.Hints, err
}

// Ended records that an attempt with a hint has ended, and the name of the cache that it left. An
// empty name means that the cache is unknown: an earlier entry is then kept only if its job was of the
// same kind.
func (rec *Record) Ended(hint string, lease uint64, kind, name string) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	r, known := rec.hints[hint]
	switch {
	case name != "":
		r = entry{Hint: hint, Lease: max(r.Lease, lease), Kind: kind, Name: name}
	case known && r.Kind == kind:
		r.Lease = max(r.Lease, lease)
	default:
		rec.changed = rec.changed || known
		delete(rec.hints, hint)
		return
	}
	rec.hints[hint] = r
	rec.changed = true
	if len(rec.hints) > maxHints {
		rec.forgetOldest()
	}
}

// forgetOldest forgets the tenth of the hints that has been unused for longest.
func (rec *Record) forgetOldest() {
	leases := make([]uint64, 0, len(rec.hints))
	for _, r := range rec.hints {
		leases = append(leases, r.Lease)
	}
	slices.Sort(leases)
	last := leases[len(leases)/10]
	maps.DeleteFunc(rec.hints, func(_ string, r entry) bool { return r.Lease <= last })
}

// CheckCaches checks which caches still exist, and reports whether any have disappeared since the last check.
func (rec *Record) CheckCaches() (news bool) {
	rec.mu.Lock()
	all := slices.Collect(maps.Values(rec.hints))
	rec.mu.Unlock()
	type left struct{ kind, name string }
	there := map[left]bool{}
	for _, r := range all {
		if of := (left{r.Kind, r.Name}); !r.Gone {
			kept, asked := there[of]
			if !asked {
				kept = rec.isCached(r.Kind, r.Name)
				there[of] = kept
			}
			if !kept && rec.markGone(r) {
				news = true
			}
		}
	}
	return news
}

// markGone marks an entry as gone, unless a newer build has replaced it.
func (rec *Record) markGone(r entry) bool {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if rec.hints[r.Hint] != r {
		return false
	}
	r.Gone = true
	rec.hints[r.Hint] = r
	rec.changed = true
	return true
}

// Pruned returns up to limit hints whose caches are gone.
func (rec *Record) Pruned(limit int) (gone []*pb.PrunedHint) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	for _, r := range rec.hints {
		if len(gone) == limit {
			break
		}
		if r.Gone {
			gone = append(gone, &pb.PrunedHint{Hint: r.Hint, Lease: r.Lease})
		}
	}
	return gone
}

// Acknowledged forgets hints that the cluster has acknowledged as gone.
func (rec *Record) Acknowledged(hints []*pb.PrunedHint) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	for _, h := range hints {
		if r := rec.hints[h.GetHint()]; r.Gone && r.Lease <= h.GetLease() {
			delete(rec.hints, r.Hint)
			rec.changed = true
		}
	}
}

// Store writes the hints to the file if they have changed. If a crash loses changes, the worst
// result is that a build runs without its cache.
func (rec *Record) Store() error {
	rec.mu.Lock()
	all := slices.Collect(maps.Values(rec.hints))
	changed := rec.changed
	rec.changed = false
	rec.mu.Unlock()
	if !changed {
		return nil
	}
	slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(a.Lease, b.Lease) })
	text, err := json.Marshal(storedFile{version, all})
	if err == nil {
		err = mtls.WriteSecret(rec.path, text)
	}
	if err != nil {
		rec.mu.Lock()
		rec.changed = true
		rec.mu.Unlock()
		return fmt.Errorf("store cache hints: %w", err)
	}
	return nil
}
