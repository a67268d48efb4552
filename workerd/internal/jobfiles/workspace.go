package jobfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// A workspace is a copy in the store of caches. Its tree has these directories, which a job has in its own
// directory instead, and those of workspacemounts.go.
var workspaceDirs = []string{"checkout", "home"}

// WorkspacePlace says where a job uses its workspace.
type WorkspacePlace struct {
	Dir        string        // the attempt's, which only the worker may write yet; it has an empty home
	SeenAs     string        // the checkout's path for the job
	WorkingDir string        // in the checkout; it is made if it is missing, as an ignored one is
	Owner      *bundle.Owner // nil: the worker's user
	Notice     func(line string)
}

// openWorkspace is the workspace that an attempt is using.
type openWorkspace struct {
	WorkspacePlace
	request    *pb.Workspace
	key        cacheKey
	copy       *cacheCopy
	isReowned  bool
	changes    *workspace.Changes // after the job; nil: none are stored
	isWithheld bool               // they are stored only for the user to look at
}

// HasWorkspace reports whether the job runs in a directory that this worker keeps.
func (a *Attempt) HasWorkspace() bool { return a != nil && a.grant.Spec.GetWorkspace() != nil }

// OpenWorkspace makes the job's checkout and home: from the kept ones if there are any. Of a new checkout, it adds
// the files to sources. After a success the caller must call CloseWorkspace.
func (a *Attempt) OpenWorkspace(ctx context.Context, p WorkspacePlace, sources *filetimes.Sources, log io.Writer) error {
	spec := a.grant.Spec
	// Clients in a cache group have one scope.
	name := fmt.Sprintf("workspace %s of %s in %q as %q", spec.Workspace.Id, a.grant.Client, spec.GetSandbox().GetImage(), spec.GetSandbox().GetUser())
	w := &openWorkspace{WorkspacePlace: p, request: spec.Workspace, key: a.ownKey(name)}
	var why string // it is cold
	err := a.readLayers(ctx, log, func(ctx context.Context, tree *layers.Tree) (err error) {
		var last *workspace.Record
		if w.copy == nil {
			last, why = a.takeWorkspace(w, tree)
		}
		if last != nil {
			if err = a.updateWorkspace(ctx, w, last, tree); err == nil {
				return nil
			}
			if why = "its own could not be updated"; ctx.Err() != nil || isFromCluster(err) {
				return err
			}
			a.manager.cfg.Log.Warn("dropped a workspace that could not be updated", "job", a.grant.Proof.GetJob(), "error", err)
		}
		if err := a.emptyWorkspace(w); err != nil {
			return err
		}
		return a.updateWorkspace(ctx, w, &workspace.Record{}, tree)
	})
	if err != nil {
		if w.copy != nil {
			a.dropWorkspace(w, "the last command was stopped while it was updated")
		}
		return err
	}
	if a.workspace = w; a.update.IsCold() {
		a.update.AddSources(sources)
	}
	a.describeStart(w, why, log)
	return nil
}

// takeWorkspace moves the kept workspace into the attempt's directory. Otherwise it says why there is none.
func (a *Attempt) takeWorkspace(w *openWorkspace, next *layers.Tree) (_ *workspace.Record, why string) {
	store := a.manager.store
	a.discardCleared()
	// There are several after two commands ran at once. The oldest since --fresh has seen the most.
	idle := store.removeIdle(func(c *cacheCopy) bool { return c.Key == w.key && (w.request.Fresh || c.Project == w.SeenAs) })
	slices.SortFunc(idle, func(x, y *cacheCopy) int { return cmp.Or(cmp.Compare(y.Filled, x.Filled), x.Made.Compare(y.Made)) })
	if len(idle) > 0 && !w.request.Fresh {
		w.copy, idle = idle[0], idle[1:]
	}
	store.discardCopies(idle...)
	if note := store.takeNote(w.key); w.copy == nil {
		return nil, a.explainMissingWorkspace(w, strings.TrimPrefix(note, "; "))
	}
	last, err := workspace.ReadRecord(w.copy.sourcesFile(), next.Files)
	if err = cmp.Or(err, store.markInUse(w.copy), os.Remove(filepath.Join(w.Dir, "home"))); err != nil || refreshRecord(last, w.copy) != nil {
		return nil, "its own is damaged"
	}
	for _, name := range workspaceDirs {
		kept := filepath.Join(w.copy.treeDir(), name)
		isReowned, err := reownTree(kept, w.Owner)
		if w.isReowned = w.isReowned || isReowned; cmp.Or(err, os.Rename(kept, filepath.Join(w.Dir, name))) != nil {
			return nil, "its own is damaged"
		}
	}
	return last, ""
}

// refreshRecord must come before the files get another owner, which changes all their stamps.
func refreshRecord(last *workspace.Record, kept *cacheCopy) error {
	root, err := openRoot(kept.treeDir(), "checkout")
	if err != nil {
		return err
	}
	defer root.Close()
	return last.Refresh(root)
}

func (a *Attempt) explainMissingWorkspace(w *openWorkspace, note string) string {
	switch last := w.request.LastWorker; {
	case a.manager.store.hasCache(w.key.id()):
		return "another command is using this working tree's"
	case last != "" && last != a.grant.Proof.GetWorker():
		return fmt.Sprintf("it has none for this working tree; the last command ran on %s", last)
	case note != "":
		return note
	}
	return "it has none for this working tree; an earlier one may have expired or been cleared"
}

// emptyWorkspace gives the attempt a new workspace in place of any that it has.
func (a *Attempt) emptyWorkspace(w *openWorkspace) (err error) {
	store := a.manager.store
	if w.copy != nil {
		store.discardCopies(w.copy)
	}
	if w.copy, err = store.newCopy(w.key, 0); err != nil {
		return err
	}
	if w.copy.Project, w.isReowned = w.SeenAs, false; w.request.GetFresh() {
		w.copy.Filled = a.grant.Proof.GetLease()
	}
	checkout, home := filepath.Join(w.Dir, "checkout"), filepath.Join(w.Dir, "home")
	return errors.Join(os.Mkdir(w.copy.treeDir(), 0o700), owndir.RemoveAll(checkout), owndir.RemoveAll(home),
		makeDir(checkout, w.Owner), os.Chmod(checkout, 0o755), makeDir(home, w.Owner), os.Chmod(home, 0o700))
}

func (a *Attempt) updateWorkspace(ctx context.Context, w *openWorkspace, last *workspace.Record, tree *layers.Tree) error {
	root, err := openRoot(w.Dir, "checkout")
	if err != nil {
		return err
	}
	defer root.Close()
	if a.update, err = workspace.Apply(ctx, root, last, tree, w.request, w.Owner); err != nil {
		return err
	}
	if dir, err := holdDir(w.Dir, path.Join("checkout", w.WorkingDir), &Place{Owner: w.Owner}); err == nil { // a later check reports what else it is
		dir.close()
	}
	if a.update.IsCold() {
		return nil
	}
	return a.update.DateChanges(ctx, root, w.Dir)
}

// describeStart tells the user whatever makes this command differ from one in their own directory.
func (a *Attempt) describeStart(w *openWorkspace, whyCold string, log io.Writer) {
	u, worker := a.update, a.grant.Proof.GetWorker()
	if u.IsCold() {
		writeLine(log, "Workspace: new, with %s", describeSize(u.Written, u.Bytes))
	} else {
		writeLine(log, "Workspace: kept on this worker; wrote %s", describeSize(u.Written, u.Bytes))
	}
	switch command := w.request.Command; {
	case u.IsCold() && command > 1 && !w.request.Fresh:
		w.tellUser(log, "%s starts with an empty workspace, since %s", worker, whyCold)
	case u.IsCold():
	case command != u.Command && command != u.Command+1:
		w.tellUser(log, "the workspace on %s has missed a command of this working tree, so ignored files may be out of date; --fresh starts again", worker)
	case u.HasLostChanges():
		w.tellUser(log, "changes of the last command did not reach your tree, so they are undone, and all sources count as changed")
	}
}

func (w *openWorkspace) tellUser(log io.Writer, format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	writeLine(log, "Workspace: %s", line)
	w.Notice(line)
}

// WorkspaceEnd says how a job in a workspace has ended.
type WorkspaceEnd struct {
	HasStarted bool
	Outcome    *pb.Outcome // nil: the worker has failed
	WasKilled  bool        // it was stopped, and did not end within its grace period
}

// ScanWorkspace finds out what the job has changed. None of its processes may be left. Call it before the artifacts are packed.
func (a *Attempt) ScanWorkspace(end WorkspaceEnd, log io.Writer) error {
	if a == nil || a.workspace == nil || !end.HasStarted {
		return nil
	}
	w, log := a.workspace, &afterOutput{to: log}
	a.update.Command = w.request.Command
	changes, err := a.endUpdate(w)
	kind := end.Outcome.GetKind()
	hasEnded := kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED
	switch {
	case err != nil:
		if a.dropWorkspace(w, "the last command left files that the worker could not read"); hasEnded && w.request.WriteBack {
			return newFailure("could not find out which files the command has changed: %v", err)
		}
	case changes.IsEmpty() || !w.request.WriteBack:
	case changes.HasMovedHead:
		w.tellUser(log, "the command has moved HEAD or the stash, so its changes to %s do not come back%s", describeChanges(changes), a.withholdChanges(changes, kind))
	case !hasEnded:
		w.tellUser(log, "the command was stopped, so its changes to %s do not come back%s", describeChanges(changes), a.withholdChanges(changes, kind))
	default:
		w.changes = changes
	}
	return nil
}

// withholdChanges stores the files that a job has written, but not for write-back: they may be typed by hand. It
// returns words that say so.
func (a *Attempt) withholdChanges(changes *workspace.Changes, kind pb.OutcomeKind) string {
	hasResult := kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED || kind == pb.OutcomeKind_OUTCOME_TIMED_OUT
	if !hasResult || len(changes.Written) == 0 {
		return ""
	}
	a.workspace.changes, a.workspace.isWithheld = changes, true
	return fmt.Sprintf("; weir job download %d has them in %s", a.grant.Proof.GetJob(), layers.ChangedFiles)
}

func (a *Attempt) endUpdate(w *openWorkspace) (*workspace.Changes, error) {
	root, err := openRoot(w.Dir, "checkout")
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return a.update.EndJob(root, w.copy.dir)
}

func describeChanges(c *workspace.Changes) string {
	names := slices.Clone(c.Removed)
	for _, e := range c.Written {
		names = append(names, e.Name)
	}
	return describeNames(names)
}

// CloseWorkspace keeps the workspace for the next job, if it can be trusted.
func (a *Attempt) CloseWorkspace(ctx context.Context, end WorkspaceEnd) {
	if a == nil || a.workspace == nil {
		return
	}
	w := a.workspace
	switch {
	case end.WasKilled:
		a.dropWorkspace(w, "the last command had to be killed, and may have left half-written files")
	case !end.HasStarted && a.update.IsCold():
		a.dropWorkspace(w, "the last command did not start")
	default:
		if err := a.keepWorkspace(ctx, w, end.HasStarted); err != nil {
			a.manager.cfg.Log.Warn("could not keep a workspace", "job", a.grant.Proof.GetJob(), "error", err)
			a.dropWorkspace(w, "the last one could not be kept")
		}
	}
}

func (a *Attempt) keepWorkspace(ctx context.Context, w *openWorkspace, hasStarted bool) (err error) {
	store := a.manager.store
	if !hasStarted {
		err = a.FinishSource(context.WithoutCancel(ctx), Tree{Root: w.Dir, Dir: "checkout"}, w.Owner)
		if err == nil {
			_, err = a.endUpdate(w)
		}
	}
	for _, name := range workspaceDirs {
		kept := filepath.Join(w.copy.treeDir(), name)
		if err = cmp.Or(err, allowChanges(w.Dir), os.Rename(filepath.Join(w.Dir, name), kept)); err == nil && !isDir(kept) {
			err = fmt.Errorf("%s is %w", name, errNotDirectory)
		}
	}
	if w.copy.Contents = nil; err == nil && store.limit > 0 {
		w.copy.Contents, err = scanContents(w.copy.treeDir(), cachePath{}, nil)
	}
	if err = cmp.Or(err, a.update.Write(w.copy.sourcesFile())); err != nil {
		return err
	}
	if err := store.putCopy(w.copy); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leftCache, a.workspace, a.update = w.key.id(), nil, nil
	return nil
}

// dropWorkspace gives up a workspace. The next command is told why.
func (a *Attempt) dropWorkspace(w *openWorkspace, why string) {
	a.manager.store.discardCopies(w.copy)
	a.manager.store.addNote(w.key, "%s", why)
	a.workspace, a.update = nil, nil
}
