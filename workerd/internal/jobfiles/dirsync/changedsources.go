package dirsync

import (
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// listChangedSources returns the files and links of before that have another content now, or nil if there are none.
// before is the upload, with the job's inputs.
func listChangedSources(uploaded, before, now []tree.File) *pb.ChangedSources {
	changed := &pb.ChangedSources{}
	nameBytes := 0
	for old, f := range tree.Pair(before, now) {
		isSame := layers.HasContent(old) && f != nil && f.Type == old.Type && f.Digest == old.Digest
		if !layers.HasContent(old) || isSame || tree.IsInGit(old.Name) {
			continue
		}
		nameBytes += len(old.Name)
		if len(changed.Files) == layers.MaxChangedSources || nameBytes > layers.MaxChangedNameBytes {
			changed.Unlisted++
			continue
		}
		file := &pb.ChangedSource{Name: []byte(old.Name)}
		if layers.HasContent(f) {
			file.Sha256 = slices.Clone(f.Digest[:])
			file.IsLink = f.Type == tree.Symlink
		}
		changed.Files = append(changed.Files, file)
	}
	if changed.Unlisted > 0 {
		changed.Digest = layers.DigestContents(uploaded, func(name string) *tree.File { return tree.Find(now, name) })
	} else if len(changed.Files) == 0 {
		changed = nil
	}
	return changed
}
