package layers

import (
	"crypto/sha256"
	"fmt"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Names in bundles that are weir's own.
const (
	// ListingName is the file of a layer that has its pb.LayerListing. No upload has such a file of its own.
	ListingName = ".git/weir-layer"
	// IndexDir is the directory in a .git whose files list the entries of git's index, as git ls-files -z --stage -v
	// does. The tag N stands for git add -N. It comes in parts, so that git add changes only a small file.
	IndexDir = "weir-index"
	// MissedHistory is the file that appears in a .git when git has asked for an object that was not sent.
	MissedHistory = "weir-missed-history"
	// HeldBack is the file in a .git with a line that names the older files which the client has kept to itself.
	HeldBack = "weir-held-back"

	// ChangesDir is the directory in a job's artifacts with what the job has changed in its workspace.
	ChangesDir = ".weir-changes"
	// ChangedFiles is the directory with the files that the job has written, under their names in the checkout.
	ChangedFiles = ChangesDir + "/files"
	// ChangedGit is the directory with the objects and refs of the commits that were made in a shell, as .git had them.
	// Those of submodules are below its directory "modules".
	ChangedGit = ChangesDir + "/git"
	// DeletedList is a text for the user, with a line for each file or link that the job has deleted or renamed.
	DeletedList = ChangesDir + "/deleted"
	// ChangeList is the file with the pb.WorkspaceChanges. Without it, nothing is written back.
	ChangeList = ChangesDir + "/list"
)

// FileOf describes an entry of a bundle. Only a link has its digest.
func FileOf(e *bundle.Entry) tree.File {
	f := tree.File{Name: e.Name, Type: tree.Type(e.Type), Size: e.Size}
	switch e.Type {
	case bundle.File:
		f.IsExecutable = e.Mode&0o100 != 0
	case bundle.Symlink:
		f.Digest = tree.DigestLink(e.Link)
	}
	return f
}

// Digest returns pb.UploadLayers.Tree for the files of both stacks. It does not depend on times or layers.
func Digest(lists ...[]tree.File) string {
	var sums []byte
	for _, inGit := range []bool{false, true} {
		sum := sha256.New()
		var line []byte
		for _, files := range lists {
			for i := range files {
				f := &files[i]
				if f.Type == tree.Absent || tree.IsInGit(f.Name) != inGit {
					continue
				}
				line = append(line[:0], f.Name...)
				line = append(line, 0, byte(f.Type), toByte(f.IsExecutable))
				line = append(line, f.Digest[:]...)
				sum.Write(line)
			}
		}
		sums = sum.Sum(sums)
	}
	return fmt.Sprintf("%x", sha256.Sum256(sums))
}

func toByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}
