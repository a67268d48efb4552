package filetimes

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/weirbuild/weir/internal/tree"
)

// Origin says where a source comes from. Among changed sources, those with a higher Origin get
// newer times.
type Origin uint8

// The origins.
const (
	Input Origin = iota
	Checkout
	Upload
)

// Source is a file, link or directory with which a job starts.
type Source struct {
	Name string      // in the checkout, with slashes
	Mode fs.FileMode // its type, and whether it is executable
	// Digest is the hash of a file's content or a link's target. It is git's object id for a
	// checkout, and otherwise the SHA-256.
	Digest []byte
	Salt   []byte // anything besides Digest that affects the content
	// SameFile is the name of another source to which this one is a hard link, or "".
	SameFile string
	Origin   Origin
	Order    int64 // its time where it came from, in nanoseconds; only the differences within an origin count
}

// Sources are the sources of one job. The zero value has none.
type Sources struct {
	byName  map[string]*source
	inDirs  map[string][]*source // the sources by directory; set by computeIDs
	isDated bool
}

type source struct {
	Source
	id       sourceID
	time     int64
	isNew    bool      // the source must get a time newer than the caches
	isMoved  bool      // the source gets a later time than it had, to keep the upload's order
	lastFate fate      // its fate in the job that recorded the same content
	stat     tree.Stat // after Date; zero if it is missing
	fate     fate

	timeBeforeRenewal int64 // the time that it would have had without Cache.WhyStale; 0: the same
}

// Add adds a source and the directories above it. It replaces one with the same name.
func (s *Sources) Add(added Source) {
	if s.byName == nil {
		s.byName = map[string]*source{}
	}
	s.byName[added.Name] = &source{Source: added}
	for dir := added.Name; dir != "."; {
		dir = path.Dir(dir)
		if s.byName[dir] != nil {
			break
		}
		s.byName[dir] = &source{Source: Source{Name: dir, Mode: fs.ModeDir, Origin: added.Origin, Order: added.Order}}
	}
}

// Remove takes a file out of the sources, so that it keeps the time that it has. It does not remove
// a directory.
func (s *Sources) Remove(name string) {
	if f := s.byName[name]; f != nil && !f.Mode.IsDir() {
		delete(s.byName, name)
	}
}

// IsEmpty reports whether the job has no source.
func (s *Sources) IsEmpty() bool { return len(s.byName) == 0 }

// Has reports whether there is a source with the given name.
func (s *Sources) Has(name string) bool { return s.byName[name] != nil }

// Dated returns a source's file status after Date. It returns false if the source is missing or has
// another origin.
func (s *Sources) Dated(name string, from Origin) (tree.Stat, bool) {
	if f := s.byName[name]; f != nil && f.Origin == from {
		return f.stat, f.stat != tree.Stat{}
	}
	return tree.Stat{}, false
}

// Order returns a source's Order. It returns false if the source is missing or has another origin.
func (s *Sources) Order(name string, from Origin) (int64, bool) {
	if f := s.byName[name]; f != nil && f.Origin == from {
		return f.Order, true
	}
	return 0, false
}

// CountChanges returns how many sources outside .git a record lacks, or has with other content. A directory
// counts if its list of names differs, so deletions count too. Call it once all sources are added.
func (s *Sources) CountChanges(r Record) (changes int) {
	if s.inDirs == nil {
		s.computeIDs()
	}
	for name, f := range s.byName {
		if _, ok := r.findEntry(f.id); !ok && !tree.IsInGit(name) {
			changes++
		}
	}
	return changes
}

// Hash returns a text that is equal for jobs with the same sources outside .git. Call it before LeaveDirs.
func (s *Sources) Hash() string {
	if s.inDirs == nil {
		s.computeIDs()
	}
	var entries []recordEntry
	for name, f := range s.byName {
		if !tree.IsInGit(name) {
			entries = append(entries, recordEntry{id: f.id})
		}
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(encodeRecord(entries)))
}

// LeaveDirs removes a cache's directory, and the directories below it, from the sources, so that
// they keep the times that they have in the cache.
func (s *Sources) LeaveDirs(cache string) {
	maps.DeleteFunc(s.byName, func(name string, f *source) bool { return f.Mode.IsDir() && tree.IsWithin(name, cache) })
}

func (s *source) isLink() bool { return s.Mode&fs.ModeSymlink != 0 }

func (s *source) isInputFile() bool { return s.Origin == Input && !s.Mode.IsDir() }

// visitTree calls visit for a source and, if it is a directory, for all below it.
func (s *Sources) visitTree(top *source, visit func(*source)) {
	visit(top)
	for _, below := range s.inDirs[top.Name] {
		if below != top {
			s.visitTree(below, visit)
		}
	}
}

// computeIDs groups the sources by directory, and gives each its id. A directory's content is the names in it.
func (s *Sources) computeIDs() {
	s.inDirs = map[string][]*source{}
	for name, f := range s.byName {
		dir := path.Dir(name)
		s.inDirs[dir] = append(s.inDirs[dir], f)
	}
	var text []byte
	for name, f := range s.byName {
		text = binary.BigEndian.AppendUint32(append(append(text[:0], name...), 0), uint32(f.Mode&(fs.ModeType|0o100)))
		text = append(append(text, f.Digest...), f.Salt...)
		if f.Mode.IsDir() {
			entries := s.inDirs[name]
			slices.SortFunc(entries, func(a, b *source) int { return strings.Compare(a.Name, b.Name) })
			for _, e := range entries {
				text = append(append(text, e.Name...), 0)
			}
		}
		sum := sha256.Sum256(text)
		f.id = sourceID(sum[:])
	}
}

// pathID returns an id that depends only on the source's path, not on its content. It is used for
// inputs and directories.
func (s *source) pathID() sourceID {
	sum := sha256.Sum256([]byte("\x00" + s.Name))
	return sourceID(sum[:])
}

// forEachOnDisk calls visit for the sources whose directory still exists, from several goroutines.
func (s *Sources) forEachOnDisk(root *os.Root, visit func(dir tree.Dir, base string, f *source) error) error {
	names := slices.Collect(maps.Keys(s.inDirs))
	errs := make([]error, min(runtime.GOMAXPROCS(0), 4, len(names)))
	var next atomic.Int64
	var workers sync.WaitGroup
	for w := range errs {
		workers.Go(func() {
			for i := next.Add(1); int(i) <= len(names) && errs[w] == nil; i = next.Add(1) {
				dir, err := tree.OpenDir(root, names[i-1])
				if err != nil {
					if !tree.IsGone(err) {
						errs[w] = err
					}
					continue
				}
				for _, f := range s.inDirs[names[i-1]] {
					if err := visit(dir, path.Base(f.Name), f); err != nil && !tree.IsGone(err) {
						errs[w] = err
					}
				}
				dir.Close()
			}
		})
	}
	workers.Wait()
	return errors.Join(errs...)
}
