package liveedit

import (
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// refusal is an edit that the job lacks. It lasts until a later edit of that name arrives, or the
// tree takes the job's version.
type refusal struct {
	kind   refusalKind
	reason string
	isTold bool
	// copiedVersion is the id of the command's version that has been backed up locally, or nil. An
	// edit may overwrite that version.
	copiedVersion []byte
}

// refusalKind says how often the follower tells the user of a refusal.
type refusalKind int

const (
	// toldAtEachLine: the job lacks a source, and only the client knows.
	toldAtEachLine refusalKind = iota
	// toldOnce: the worker repeats the warning itself, or the name is in .git.
	toldOnce
	// leftoverDir: the user has deleted a directory in which the command has files, such as __pycache__.
	// The worker has all sources, so the user is told once, and not by a command that joins.
	leftoverDir
)

// unknownContent is the baseline's digest for a file that the command has changed too. No file has
// this digest, so the user's content is sent again, and no write-back can replace it.
var unknownContent = tree.Digest{1}

// classifyRefusal returns the kind of a refusal. sent is the file's baseline, or nil.
func classifyRefusal(r *pb.RefusedEdit, sent *tree.File, isDeletion bool) refusalKind {
	// The worker warns about a conflict on a file that was sent. Its scan skips an output that is in
	// the way of a new file, so the client must warn about that.
	isNamedByWorker := r.IsConflict && sent != nil
	switch {
	case isDeletion && sent != nil && sent.Type == tree.Directory:
		return leftoverDir
	case isNamedByWorker, tree.IsInGit(string(r.Name)):
		return toldOnce
	}
	return toldAtEachLine
}
