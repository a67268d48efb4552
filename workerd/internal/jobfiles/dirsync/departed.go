package dirsync

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/weirbuild/weir/internal/tree"
)

// A source may be missing from one command's upload and return in a later one, while the outputs
// built from it stay. If it returns with other content, it must count as changed, however old its
// time is.

// maxDepartures limits how many departed sources a record remembers.
const maxDepartures = 10_000

// departures remembers the sources that have left a directory.
type departures struct {
	Files        map[uint64]departedFile `json:"files,omitempty"`      // by the hashes of their names
	IsIncomplete bool                    `json:"incomplete,omitempty"` // more than maxDepartures sources have left
}

type departedFile struct {
	Content uint64 `json:"c"` // the beginning of its digest
	Time    int64  `json:"t"`
}

func shortenDigest(digest tree.Digest) uint64 { return binary.BigEndian.Uint64(digest[:]) }

func hashName(name string) uint64 { return shortenDigest(sha256.Sum256([]byte(name))) }

// noteDeparture remembers a recorded file if no file has taken its place. old and next may be nil.
func (d *departures) noteDeparture(old, next *tree.File) {
	isReplaced := next != nil && next.Type != tree.Directory
	wasFile := old != nil && old.Type != tree.Directory
	if !wasFile || isReplaced || tree.IsInGit(old.Name) {
		return
	}
	if len(d.Files) >= maxDepartures {
		d.IsIncomplete = true
		return
	}
	if d.Files == nil {
		d.Files = map[uint64]departedFile{}
	}
	d.Files[hashName(old.Name)] = departedFile{Content: shortenDigest(old.Digest), Time: old.Time}
}

// noteReturn forgets the departure of a file that has arrived again, and records in a whether the
// file differs from the one that left.
func (d *departures) noteReturn(a *arrival, f *tree.File) {
	key := hashName(f.Name)
	departed, hasDeparted := d.Files[key]
	delete(d.Files, key)
	switch {
	case !hasDeparted:
		a.isReplacement = a.isReplacement || d.IsIncomplete
	case departed.Content != shortenDigest(f.Digest):
		a.isReplacement = true
	default:
		a.isBackUnchanged = departed.Time == f.Time
	}
}

// updateDepartures marks the arrivals that replace a departed source, and remembers the sources that leave now.
func (u *Update) updateDepartures(last *Record) {
	for i := range u.arrivals {
		a := &u.arrivals[i]
		old := tree.Find(last.files, a.name)
		if old == nil || old.Type == tree.Directory {
			u.Departed.noteReturn(a, tree.Find(u.files, a.name))
		}
	}
	for old, f := range tree.Diff(last.files, u.files) {
		u.Departed.noteDeparture(old, f)
	}
}
