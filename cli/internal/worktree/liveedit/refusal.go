package liveedit

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path"
	"slices"
	"sync"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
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

// dropRefused records the edits that the worker has refused, and returns files without them.
func (f *Follower) dropRefused(ctx context.Context, before, files []tree.File, refused []*pb.RefusedEdit) []tree.File {
	copied := f.copyVersions(ctx, refused)
	f.hasNewCopies = len(copied) > 0
	isRefused := map[string]bool{}
	for _, r := range refused {
		name := string(r.Name)
		isRefused[name] = true
		old := tree.Find(before, name)
		file := tree.Find(files, name)
		sent := f.sent.FindSent(name)
		if r.IsConflict && upload.IsFileOrLink(sent) {
			sent.Digest = unknownContent
		}
		isDeletion := file == nil || file.Type == tree.Absent
		isRetry := upload.IsUnchanged(old, file) || (old == nil && isDeletion)
		if last := f.refusals[name]; isRetry && last != nil && last.reason == r.Reason {
			last.copiedVersion = copied[name]
			continue
		}
		f.refusals[name] = &refusal{kind: classifyRefusal(r, sent, isDeletion), reason: r.Reason, copiedVersion: copied[name]}
	}
	arrived := slices.DeleteFunc(files, func(file tree.File) bool { return isRefused[file.Name] })
	for i := range arrived {
		delete(f.refusals, arrived[i].Name)
	}
	return arrived
}

// copyVersions backs up the command's versions of conflicting files on the user's disk, so that the
// next edit may overwrite them on the worker. It returns the ids of those versions by name, and
// updates the Reason of their refusals.
func (f *Follower) copyVersions(ctx context.Context, refused []*pb.RefusedEdit) map[string][]byte {
	copied := map[string][]byte{}
	makeDir := sync.OnceValues(func() (string, error) { return writeback.MakeBackupDir(ctx, f.options.Job, f.sent.Dir) })
	var names []string
	for _, r := range refused {
		if r.Version == nil {
			continue
		}
		r.Reason = "the command keeps changing it"
		name := string(r.Name)
		hasCopy := f.refusals[name] != nil && bytes.Equal(f.refusals[name].copiedVersion, r.Version.Id)
		if tree.Type(r.Version.Type) != tree.Absent && !hasCopy {
			if err := copyVersion(makeDir, name, r.Version); err != nil {
				r.Reason = "the command has changed it too, and weir cannot copy that version: " + err.Error()
				continue
			}
			names = append(names, name)
		}
		copied[name] = r.Version.Id
	}
	if len(names) > 0 {
		dir, _ := makeDir()
		f.options.Replaced(names, dir)
	}
	return copied
}

func copyVersion(makeDir func() (string, error), name string, v *pb.FileVersion) error {
	dir, err := makeDir()
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir) // os.Root confines the name, which comes from the worker
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	if tree.Type(v.Type) == tree.Symlink {
		return root.Symlink(string(v.Content), name)
	}
	if v.IsExecutable {
		return root.WriteFile(name, v.Content, 0o700)
	}
	return root.WriteFile(name, v.Content, 0o600)
}

// listRetried returns the refused edits and deletions to send again, up to maxRetriedBytes. The
// command may have removed the conflict by now.
func (f *Follower) listRetried() (names []string) {
	var bytes int64
	for _, name := range slices.Sorted(maps.Keys(f.refusals)) {
		cost := int64(upload.EntryCost)
		if file := tree.Find(f.view.Files, name); file != nil {
			cost += file.Size
		}
		if !tree.IsInGit(name) && !f.view.unlisted[name] && bytes+cost <= maxRetriedBytes {
			bytes += cost
			names = append(names, name)
		}
	}
	return names
}

// listRefused returns the edits that the worker has refused and that isWanted accepts, each with
// the reason.
func (f *Follower) listRefused(isWanted func(*refusal) bool) (refused []bundle.Skipped) {
	retried := f.listRetried()
	for _, name := range slices.Sorted(maps.Keys(f.refusals)) {
		r := f.refusals[name]
		reason := r.reason
		if _, isRetried := slices.BinarySearch(retried, name); !isRetried && upload.IsFileOrLink(tree.Find(f.view.Files, name)) {
			reason += "; then save yours again"
		}
		if isWanted(r) {
			refused = append(refused, bundle.Skipped{Name: name, Reason: reason})
		}
	}
	return refused
}

// reportRefusals names the files that the worker has left alone, unless the user has been told.
func (f *Follower) reportRefusals(ctx context.Context) {
	untold := f.listRefused(func(r *refusal) bool { return !r.isTold })
	for _, s := range untold {
		f.refusals[s.Name].isTold = true
	}
	if len(untold) > 0 && ctx.Err() == nil {
		f.options.Refused(untold)
	}
}
