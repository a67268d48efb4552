package bundle

import (
	"io/fs"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// stampAge is how old a file must be to get a stamp. A second edit within one tick of the file
// system's clock would leave the stamp unchanged, and a tick is two seconds on FAT.
const stampAge = 2 * time.Second

// Stamp returns a number that changes whenever the file does, even if an edit keeps its size and
// modification time. It returns 0 if the file's metadata cannot be relied on to show a change, or
// if TreeOptions.Stamps was not set.
func (e *Entry) Stamp() uint64 { return e.stamp }

func (s *selector) stampFile(name string, info fs.FileInfo) uint64 {
	if s.stampsBefore.IsZero() {
		return 0
	}
	changed, inode, ok := readChangeTime(s.cursor, name, info)
	if !ok || changed >= s.stampsBefore.UnixNano() || !info.ModTime().Before(s.stampsBefore) {
		return 0
	}
	return osfile.Stamp(info.Size(), info.ModTime().UnixNano(), changed, inode)
}
