package filetimes

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/tree"
)

// Record returns the record for the job's caches, and the times at which the job has rewritten sources.
// Call it when the job has ended. root is its checkout, or nil if that is gone. If Date has not
// succeeded, the record is nil.
func (s *Sources) Record(root *os.Root) (_ Record, rewrites []int64) {
	if !s.isDated {
		return nil, nil
	}
	for _, f := range s.byName {
		f.fate = removed
	}
	var mu sync.Mutex
	var movedDirs []*source
	if root != nil {
		_ = s.forEachOnDisk(root, func(dir tree.Dir, base string, f *source) error {
			// A file that cannot be read counts as removed.
			now, err := dir.Stat(base)
			if err != nil {
				return nil
			}
			f.fate = f.findFate(root, now)
			if f.fate < touched {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			if f.fate == rewritten {
				rewrites = append(rewrites, now.Modified)
			} else if f.Mode.IsDir() && now.Modified == f.stat.Modified && f.Name != "." {
				movedDirs = append(movedDirs, f)
			}
			return nil
		})
	}
	for _, dir := range movedDirs {
		// These directories may have been moved away and back, so the job may have seen other files
		// in their place.
		s.visitTree(dir, func(f *source) { f.fate = max(f.fate, touched) })
	}
	entries := make([]recordEntry, 0, len(s.byName))
	for _, f := range s.byName {
		entries = append(entries, recordEntry{id: f.id, time: f.time, fate: f.fate})
		if f.Origin == Input || f.Mode.IsDir() {
			entries = append(entries, recordEntry{id: f.pathID(), time: f.time, fate: f.fate})
		}
	}
	return encodeRecord(entries), rewrites
}

// WithoutRenewal returns r, which is the result of Record, with the times that the sources would have had without
// Cache.WhyStale. It is for the caches that have no such rule. If they recorded the later times, the next job would
// get those too, and build everything again even if its own command has made the outputs.
func (s *Sources) WithoutRenewal(r Record) Record {
	earlier := map[sourceID]int64{}
	for _, f := range s.byName {
		if f.timeBeforeRenewal != 0 {
			earlier[f.id] = f.timeBeforeRenewal
		}
	}
	if r == nil || len(earlier) == 0 {
		return r
	}
	entries := make([]recordEntry, r.countEntries())
	for i := range entries {
		entries[i] = r.entryAt(i)
		entries[i].time = cmp.Or(earlier[entries[i].id], entries[i].time)
	}
	return encodeRecord(entries)
}

func (s *source) findFate(root *os.Root, now tree.Stat) fate {
	wasDisplaced := s.lastFate == touched || (s.lastFate == displaced && !s.isNew)
	mayBeRewritten := s.Mode.IsRegular() && !tree.IsWithin(s.Name, ".git")
	switch isIntact := isUntouched(s.stat, now); {
	case isIntact && wasDisplaced:
		return displaced
	case isIntact:
		return untouched
	case mayBeRewritten && (now.Size != s.stat.Size || !hasDigest(root, s)):
		return rewritten
	}
	return touched
}

// isUntouched reports whether a file still has its content and its modification time. A new ctime
// alone may mean an edit that was undone, so it is accepted only if a changed owner, mode or link
// count explains it.
func isUntouched(before, now tree.Stat) bool {
	isSameFile := now.Inode == before.Inode && now.Mode.Type() == before.Mode.Type()
	if before == (tree.Stat{}) || now.Modified != before.Modified || !isSameFile {
		return false
	}
	isExplained := now.UID != before.UID || now.GID != before.GID || now.Mode != before.Mode || now.Links != before.Links
	keepsSize := now.Mode.IsDir() || now.Size == before.Size
	return keepsSize && (now.Changed == before.Changed || isExplained)
}

// hasDigest reports whether a file of the right size still has its content.
func hasDigest(root *os.Root, f *source) bool {
	file, err := tree.Open(root, f.Name)
	if err != nil {
		return false
	}
	defer file.Close()
	sum := sha256.New()
	header := ""
	if f.Origin == Checkout {
		header = fmt.Sprintf("blob %d\x00", f.stat.Size)
		if len(f.Digest) == sha1.Size {
			sum = sha1.New()
		}
	}
	_, err = io.Copy(sum, io.MultiReader(strings.NewReader(header), io.LimitReader(file, f.stat.Size)))
	return err == nil && bytes.Equal(sum.Sum(nil), f.Digest)
}
