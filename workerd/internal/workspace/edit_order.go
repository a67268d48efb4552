package workspace

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// A file that comes back is usually dated now, so that it is newer than all that the user has built from its old
// content. But one that the job wrote before an edit may be generated from what that edit has replaced.

// editTime is when an edit was made.
type editTime struct {
	saved   int64 // by the user's clock
	arrived int64 // by ours; what the job had written by then is older
}

// dateFilesBeforeEdits gives some of the job's files the latest times of the user's that are before all edits which
// arrived after them. They keep their order. It leaves out those that no edit has followed.
func (u *Update) dateFilesBeforeEdits(files []*tree.File) (dated []*pb.FileTime) {
	slices.SortFunc(files, func(a, b *tree.File) int { return cmp.Compare(b.OnDisk.Modified, a.OnDisk.Modified) })
	edits := slices.SortedFunc(maps.Values(u.editedAt), func(a, b editTime) int { return cmp.Compare(b.arrived, a.arrived) })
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
