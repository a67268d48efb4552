package dirsync

import (
	"errors"
	"io/fs"
	"os"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// A source that a job moves to an ignored name looks deleted, since outputs are not scanned. The client must learn
// of the move, or it would delete the user's only copy.

// findIgnoredMoves looks among the outputs for the sources that have vanished. files is the record after the job.
func (t *Tracker) findIgnoredMoves(root *os.Root, files []tree.File) (moves []*pb.IgnoredMove, err error) {
	vanished := listVanished(t.files, files)
	if len(vanished) == 0 {
		return nil, nil
	}
	byStamp := map[uint64]*tree.File{}
	byDigest := map[tree.Digest]*tree.File{}
	hasSize := map[int64]bool{}
	for _, f := range vanished {
		byStamp[f.Stamp] = f
		if f.Size > 0 {
			byDigest[f.Digest] = f
			hasSize[f.Size] = true
		}
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	err = tree.Walk(root, func(_ tree.Dir, name string, stat tree.Stat) error {
		source := byStamp[stat.Stamp()] // a file that has moved with its directory keeps its stamp
		mayBeMovedAlone := stat.Mode.IsRegular() && stat.Changed >= t.startedAt && hasSize[stat.Size]
		mayBeMoved := source != nil || mayBeMovedAlone
		if !mayBeMoved || tree.IsInGit(name) || tree.Find(files, name) != nil {
			return nil
		}
		if source == nil {
			output, _, err := disk.Describe(name)
			if err != nil && !errors.Is(err, fs.ErrPermission) {
				return err
			}
			source = byDigest[output.Digest]
		}
		if source != nil {
			moves = append(moves, &pb.IgnoredMove{OldName: []byte(source.Name), NewName: []byte(name)})
		}
		return nil
	})
	return moves, err
}

// listVanished returns the removed files and links whose content has not reappeared under new
// source names, as it would after a rename.
func listVanished(before, after []tree.File) (vanished []*tree.File) {
	var removed []*tree.File
	missing := map[tree.Digest]int{}
	for old, f := range tree.Diff(before, after) {
		isRemoved := old != nil && (f == nil || f.Type != old.Type)
		if isRemoved && old.Type != tree.Directory && !tree.IsInGit(old.Name) {
			removed = append(removed, old)
			missing[old.Digest]++
		}
		if f != nil {
			missing[f.Digest]--
		}
	}
	for _, old := range removed {
		if missing[old.Digest] > 0 {
			vanished = append(vanished, old)
		}
	}
	return vanished
}
