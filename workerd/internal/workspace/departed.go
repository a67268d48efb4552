package workspace

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/weirbuild/weir/internal/tree"
)

// A source may leave with one command and return with a later one, while what was built from it stays. If it has
// other content by then, it is a replacement, however old its time is.

// maxDepartures limits the size of a record.
const maxDepartures = 10_000

// departures remembers the sources that have left a directory.
type departures struct {
	Contents     map[uint64]uint64 `json:"contents,omitempty"`   // the beginnings of the digests, by those of the names
	IsIncomplete bool              `json:"incomplete,omitempty"` // there were too many
}

func shortenDigest(digest tree.Digest) uint64 { return binary.BigEndian.Uint64(digest[:]) }

func hashName(name string) uint64 { return shortenDigest(sha256.Sum256([]byte(name))) }

// noteDeparture remembers a recorded file if no file has taken its place. old and next may be nil.
func (d *departures) noteDeparture(old, next *tree.File) {
	isReplaced := next != nil && next.Type != tree.Directory
	if old == nil || old.Type == tree.Directory || isReplaced || tree.IsInGit(old.Name) {
		return
	}
	if len(d.Contents) >= maxDepartures {
		d.IsIncomplete = true
		return
	}
	if d.Contents == nil {
		d.Contents = map[uint64]uint64{}
	}
	d.Contents[hashName(old.Name)] = shortenDigest(old.Digest)
}

// noteReturn forgets the name of a file that has arrived, and reports whether it may have had other content.
func (d *departures) noteReturn(f *tree.File) bool {
	key := hashName(f.Name)
	content, hasDeparted := d.Contents[key]
	if !hasDeparted {
		return d.IsIncomplete
	}
	delete(d.Contents, key)
	return content != shortenDigest(f.Digest)
}

// updateDepartures marks the arrivals that replace a departed source, and remembers the sources that leave now.
func (u *Update) updateDepartures(last *Record) {
	for i := range u.arrivals {
		a := &u.arrivals[i]
		old := tree.Find(last.files, a.name)
		if old == nil || old.Type == tree.Directory {
			hadOtherContent := u.Departed.noteReturn(tree.Find(u.files, a.name))
			a.isReplacement = a.isReplacement || hadOtherContent
		}
	}
	for old, f := range tree.Diff(last.files, u.files) {
		u.Departed.noteDeparture(old, f)
	}
}
