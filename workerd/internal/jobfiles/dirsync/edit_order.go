package dirsync

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// A file that is written back usually gets the current time, so that it is newer than everything
// the user has built from its old content. But a file that the job wrote before an edit arrived may
// be generated from the content that the edit replaced, so it must stay older than that edit.

// editTime is when an edit was made.
type editTime struct {
	saved   int64 // when the user saved the edit, by the user's clock
	arrived int64 // when the edit arrived, by the worker's clock; all that the job had written is older
}

// dateFilesBeforeEdits chooses times on the user's clock for the files that the job wrote before an
// edit arrived. Each file gets the latest time that precedes the saving of all edits that arrived
// after it. The files keep their order. Files that no edit has followed are left out.
func (t *Tracker) dateFilesBeforeEdits(files []*tree.File) (dated []*pb.FileTime) {
	slices.SortFunc(files, func(a, b *tree.File) int { return cmp.Compare(b.OnDisk.Modified, a.OnDisk.Modified) })
	edits := slices.SortedFunc(maps.Values(t.editedAt), func(a, b editTime) int { return cmp.Compare(b.arrived, a.arrived) })
	const unlimited = math.MaxInt64
	latest := int64(unlimited)
	for i, f := range files {
		if latest != unlimited && f.OnDisk.Modified != files[i-1].OnDisk.Modified {
			latest -= int64(time.Microsecond)
		}
		for len(edits) > 0 && edits[0].arrived > f.OnDisk.Modified {
			latest = min(latest, edits[0].saved-int64(time.Microsecond))
			edits = edits[1:]
		}
		if latest != unlimited {
			f.Time = latest
			dated = append(dated, &pb.FileTime{Name: []byte(f.Name), TimeNs: latest})
		}
	}
	return dated
}
