package layers

import (
	"crypto/sha256"
	"fmt"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Names that weir reserves in bundles.
const (
	// ListingName is the file in a layer that contains the layer's pb.LayerListing. An upload never
	// has a user's file with this name.
	ListingName = ".git/weir-layer"
	// IndexDir is a directory in .git whose files list the entries of git's index, in the format of
	// git ls-files -z --stage -v. The tag N marks an entry from git add -N. The list is split into
	// several files, so that git add changes only one small file.
	IndexDir = "weir-index"
	// MissedHistoryWarning begins the warning for a job in which MissedHistory has appeared.
	MissedHistoryWarning = "git needed files that were not sent, so a tool that ran git may have checked nothing; "
	// MissedHistoryAdvice ends that warning.
	MissedHistoryAdvice = "--git-history all sends older files; " + MissedHistoryDocs
	// WithheldAdvice takes its place for a .git with HeldBack, since the flag does not send those files.
	WithheldAdvice = "weir withholds a file that was committed and deleted again until you have pushed that commit; " + MissedHistoryDocs
	// MissedHistoryDocs names the page that explains what git lacks.
	MissedHistoryDocs = "see docs/reference/exec.md#git"
	// MissedHistory is the file that appears in a .git when git has asked for an object that was not sent.
	MissedHistory = "weir-missed-history"
	// LackedHistory appears beside MissedHistory if the sent history refers to that object. A command
	// that has lacked such an object does not succeed.
	LackedHistory = "weir-lacked-history"
	// MissedBy and LackedBy begin the names of the files that appear just before MissedHistory and LackedHistory. The
	// rest of the name is the asking git's WEIR_JOB_ID, which may be empty.
	MissedBy = "weir-missed-by-"
	LackedBy = "weir-lacked-by-"
	// HeldBack is a file in .git with a one-line message. The message names the files from git's
	// history that the client has not sent because they may be confidential.
	HeldBack = "weir-held-back"

	// ChangesDir is the directory in a job's artifacts with what the job has changed in its workspace.
	ChangesDir = ".weir-changes"
	// ChangedFiles is the directory with the files that the job has written, under their names in the checkout.
	ChangedFiles = ChangesDir + "/files"
	// ChangedGit is the directory with the objects and refs of the commits that were made in a
	// shell, laid out as in .git. The objects and refs of submodules are in its subdirectory
	// "modules".
	ChangedGit = ChangesDir + "/git"
	// DeletedList is a text file for the user, with a line for each file or link that the job has
	// deleted or renamed.
	DeletedList = ChangesDir + "/deleted"
	// ChangeList is the file with the pb.WorkspaceChanges. Without it, nothing is written back.
	ChangeList = ChangesDir + "/list"
	// EarlierList names the artifacts that the job has found in its workspace, and has not written.
	// A zero byte ends each name. The file is missing if there are none.
	EarlierList = ChangesDir + "/earlier"
	// LeftOutList is a text file for the user, with a line for each artifact that is missing because of
	// Report.Artifacts. The line names the job that has stored it.
	LeftOutList = ChangesDir + "/left-out"
)

// FileOf converts a bundle entry to a tree.File. Digest is set only for a symbolic link.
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

// Digest returns the value of pb.UploadLayers.Tree for the given files. It hashes the files outside
// .git and those inside .git separately. The result does not depend on modification times, or on
// how the files are split into layers.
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
