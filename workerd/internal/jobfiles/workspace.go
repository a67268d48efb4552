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
	"unicode"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/copies"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
	"github.com/weirbuild/weir/workerd/internal/helddir"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// A workspace is stored as a copy in the cache store. The copy's tree holds the checkout and the
// home, which move into the attempt's directory while a job runs. It also holds the mounted
// directories of workspacemounts.go.

// CheckoutName is the name of the checkout in an attempt's directory, unless a workspace has another.
const CheckoutName = "checkout"

// WorkspacePlace says where a job uses its workspace.
type WorkspacePlace struct {
	Dir        string        // the attempt's directory, with an empty home; only the worker may write to it so far
	SeenAs     string        // the checkout's path as the job sees it
	WorkingDir string        // relative to the checkout; created if missing, as it is when git ignores it
	Owner      *bundle.Owner // nil: the worker's user
	Notice     func(line string)
}

// openWorkspace is the workspace that an attempt is using.
type openWorkspace struct {
	WorkspacePlace
	request    *pb.Workspace
	key        copies.Key
	copy       *copies.Copy
	dirName    string // the checkout's name in Dir
	isReowned  bool
	startedAt  int64              // the file system's time at which the command began
	isSpare    bool               // another command is using another workspace of the same working tree
	changes    *workspace.Changes // the changes to store after the job; nil: none
	isWithheld bool               // the changes are stored only for download, not for write-back
	isRescued  bool               // the changes are stored without the job's artifacts
}

// HasWorkspace reports whether the job runs in a directory that this worker keeps.
func (a *Attempt) HasWorkspace() bool { return a != nil && a.grant.Spec.GetWorkspace() != nil }

// listDirs maps the names of the workspace's directories in the store to their names in the
// attempt's directory.
func (w *openWorkspace) listDirs() map[string]string {
	return map[string]string{CheckoutName: w.dirName, "home": "home"}
}

// OpenWorkspace sets up the job's checkout and home, from the kept workspace if there is one. For a
// new checkout, it adds the files to sources. It returns the checkout's name. After a success the
// caller must call CloseWorkspace.
func (a *Attempt) OpenWorkspace(ctx context.Context, p WorkspacePlace, sources *filetimes.Sources, log io.Writer) (dirName string, _ error) {
	spec := a.grant.Spec
	// The name includes the client, because the clients in a cache group share one scope.
	name := fmt.Sprintf("workspace %s of %s in %q as %q", spec.Workspace.Id, a.grant.Client, spec.GetSandbox().GetImage(), spec.GetSandbox().GetUser())
	w := &openWorkspace{WorkspacePlace: p, request: spec.Workspace, key: a.ownKey(name), dirName: CheckoutName}
	var why string // why the job gets a new workspace
	err := a.readLayers(ctx, log, func(ctx context.Context, upload *layers.Tree) error {
		var last *workspace.Record
		if w.copy == nil {
			last, why = a.takeWorkspace(w, upload)
		}
		if last != nil {
			err := a.updateWorkspace(ctx, w, last, upload)
			why = "its own could not be updated"
			if err == nil || ctx.Err() != nil || isFromCluster(err) {
				return err
			}
			if doubt, ok := errors.AsType[*workspace.UnknownStateError](err); ok {
				why = doubt.Why
			} else {
				a.manager.cfg.Log.Warn("dropped a workspace that could not be updated", "job", a.grant.Proof.GetJob(), "error", err)
			}
		}
		return a.startEmptyWorkspace(ctx, w, upload)
	})
	if err != nil {
		if w.copy != nil {
			a.dropWorkspace(w, "the last command was stopped while it was updated")
		}
		return "", err
	}
	a.workspace = w
	a.manager.workspaceJobs.LoadOrStore(w.key.ID(), a.grant.Proof.GetJob())
	if a.update.IsCold() {
		a.update.AddSources(sources)
	}
	if w.isSpare { // a spare workspace lacks whatever the running command installs, so prepare must run again
		a.update.Prepared = nil
	}
	a.describeStart(w, why, log)
	return w.dirName, nil
}

// takeWorkspace moves the kept workspace into the attempt's directory. Otherwise it says why there is none.
func (a *Attempt) takeWorkspace(w *openWorkspace, next *layers.Tree) (_ *workspace.Record, why string) {
	store := a.manager.store
	a.discardCleared()
	// There are several copies after two commands ran at once. Take the oldest since the last
	// --fresh, which has seen the most commands.
	idle := store.RemoveIdle(func(c *copies.Copy) bool { return c.Key == w.key && (w.request.Fresh || c.Project == w.SeenAs) })
	slices.SortFunc(idle, func(x, y *copies.Copy) int { return cmp.Or(cmp.Compare(y.Filled, x.Filled), x.Made.Compare(y.Made)) })
	if len(idle) > 0 && !w.request.Fresh {
		w.copy, idle = idle[0], idle[1:]
	}
	store.DiscardCopies(idle...)
	note := store.TakeNote(w.key)
	if w.copy == nil {
		return nil, a.explainMissingWorkspace(w, strings.TrimPrefix(note, "; "))
	}
	w.isSpare = store.CountCopies(w.key.ID()) > 1
	last, err := workspace.ReadRecord(w.copy.SourcesFile(), next.Files)
	err = cmp.Or(err, store.MarkInUse(w.copy), os.Remove(filepath.Join(w.Dir, "home")))
	if err == nil {
		err = refreshRecord(last, w.copy)
	}
	if err == nil {
		w.dirName = cmp.Or(last.DirName, CheckoutName)
		w.isReowned, err = w.copy.MoveOut(w.Dir, w.listDirs(), w.Owner)
	}
	if err != nil {
		return nil, "its own is damaged"
	}
	return last, ""
}

// refreshRecord updates the record from the files of the kept checkout. It must run before the
// files get another owner, which changes all their stamps.
func refreshRecord(last *workspace.Record, kept *copies.Copy) error {
	root, err := helddir.OpenRoot(kept.TreeDir(), CheckoutName)
	if err != nil {
		return err
	}
	defer root.Close()
	return last.Refresh(root)
}

func (a *Attempt) explainMissingWorkspace(w *openWorkspace, note string) string {
	switch last := w.request.LastWorker; {
	case a.manager.store.HasCache(w.key.ID()):
		return a.describeOtherUser(w, "this working tree's")
	case last != "" && last != a.grant.Proof.GetWorker():
		return fmt.Sprintf("it has none for this working tree; the last command ran on %s", last)
	case note != "":
		return note
	}
	return "it has none for this working tree; an earlier one may have expired or been cleared"
}

// describeOtherUser says which job is using another workspace of the same working tree, and how to run a command there.
func (a *Attempt) describeOtherUser(w *openWorkspace, workspace string) string {
	job, isKnown := a.manager.workspaceJobs.Load(w.key.ID())
	if !isKnown || job == a.grant.Proof.GetJob() {
		return "another command is using " + workspace
	}
	return fmt.Sprintf("job %d is using %s; --job %[1]d runs a command there", job, workspace)
}

// startEmptyWorkspace gives the attempt a new workspace in place of any that it has.
func (a *Attempt) startEmptyWorkspace(ctx context.Context, w *openWorkspace, upload *layers.Tree) error {
	report, err := workspace.ReadReport(ctx, upload)
	if err != nil {
		return err
	}
	store := a.manager.store
	if w.copy != nil {
		store.DiscardCopies(w.copy)
	}
	w.copy, err = store.NewCopy(w.key, 0)
	if err != nil {
		return err
	}
	w.copy.Project = w.SeenAs
	w.isReowned = false
	if w.request.GetFresh() {
		w.copy.Filled = a.grant.Proof.GetLease()
	}
	if err := owndir.RemoveAll(filepath.Join(w.Dir, w.dirName)); err != nil {
		return err
	}
	w.dirName = a.chooseDirName(w, string(report.DirName))
	checkout, home := filepath.Join(w.Dir, w.dirName), filepath.Join(w.Dir, "home")
	err = errors.Join(os.Mkdir(w.copy.TreeDir(), 0o700), owndir.RemoveAll(home),
		helddir.Make(checkout, w.Owner), os.Chmod(checkout, 0o755), helddir.Make(home, w.Owner), os.Chmod(home, 0o700))
	if err != nil {
		return err
	}
	return a.updateWorkspace(ctx, w, &workspace.Record{State: workspace.State{DirName: w.dirName}}, upload)
}

// takenNames are the names that a checkout cannot have, because an attempt's directory on the host
// uses them for other things. Names that start with "scratch-" are taken too.
var takenNames = []string{"home", "tmp", "isolation", "output"}

// chooseDirName returns the name for a new checkout. Where possible it is users, the name of the
// user's own directory, since tools name things after it. It is CheckoutName in a container, where
// the checkout has a fixed path, and for a job that starts from a cache in the checkout, since that
// cache was built under the usual name.
func (a *Attempt) chooseDirName(w *openWorkspace, users string) string {
	const maxNameBytes = 100
	folded := strings.ToLower(users)
	isTaken := slices.Contains(takenNames, folded) || strings.HasPrefix(folded, "scratch-")
	isText := utf8.ValidString(users) && !strings.ContainsFunc(users, unicode.IsControl)
	isValid := isText && len(users) <= maxNameBytes && bundle.IsSafeName(users) && !strings.Contains(users, "/")
	isInCheckout := func(cache string) bool { return !strings.HasPrefix(cache+"/", "~/") }
	startsFromCache := !w.request.Fresh && slices.ContainsFunc(a.grant.Spec.GetCaches(), isInCheckout)
	if w.SeenAs == "" || startsFromCache || isTaken || !isValid {
		return CheckoutName
	}
	return users
}

func (a *Attempt) updateWorkspace(ctx context.Context, w *openWorkspace, last *workspace.Record, upload *layers.Tree) error {
	root, err := helddir.OpenRoot(w.Dir, w.dirName)
	if err != nil {
		return err
	}
	defer root.Close()
	a.update, err = workspace.Apply(ctx, root, last, upload, w.request, w.Owner)
	if err != nil {
		return err
	}
	if dir, err := helddir.Hold(w.Dir, path.Join(w.dirName, w.WorkingDir), &helddir.Create{Owner: w.Owner}); err == nil {
		// a later check reports it if the path is not a directory
		dir.Close()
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
	if w.request.FollowsEdits {
		writeLine(log, "Workspace: follows its client's edits, so the upload is only what the command begins with")
	}
	if u.IsCold() && w.request.Command > 1 && !w.request.Fresh {
		w.tellUser(log, "%s%s%s", worker, jobkind.EmptyWorkspaceNotice, whyCold)
	}
	if w.isSpare && !u.IsCold() {
		w.tellUser(log, "%s, with its own ignored files, since %s", jobkind.SecondWorkspaceNotice, a.describeOtherUser(w, "the first"))
	}
	for _, note := range u.Notes {
		w.tellUser(log, "%s", note)
	}
}

func (w *openWorkspace) tellUser(log io.Writer, format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	writeLine(log, "Workspace: %s", line)
	w.Notice(line)
}

// WorkspaceEnd says how a job in a workspace has ended.
type WorkspaceEnd struct {
	HasStarted  bool
	Outcome     *pb.Outcome // nil: the worker has failed
	IsRescuable bool        // the job was stopped from outside, and its lease still holds
	WasKilled   bool        // the job was stopped, and did not end within its grace period

	OthersStillRun bool            // other commands still run in the same workspace
	HasClient      bool            // a client is attached, and knows that the command has started
	LastHasEnded   <-chan struct{} // closed when the last of the other commands has ended
}

// ScanWorkspace finds out what the job has changed. All of the job's processes must have ended.
// Call it before the artifacts are packed.
func (a *Attempt) ScanWorkspace(ctx context.Context, end WorkspaceEnd, log io.Writer) error {
	if a == nil || a.workspace == nil || !end.HasStarted {
		return nil
	}
	w, log := a.workspace, &afterOutput{to: log}
	changes, err := a.findLastChanges(end)
	if err != nil && end.hasExited() && w.request.WriteBack {
		return newFailure("could not find out which files the command has changed: %v", err)
	}
	if err != nil {
		return nil
	}
	if changes.HasLackedObject && !changes.HasMissedHistory {
		w.warnOfLackedObject(log)
	}
	switch refusal := describeRefusal(changes, end); {
	case !w.request.WriteBack:
	case refusal != "":
		if end.OthersStillRun {
			changes = a.edits.Load().withholdFromOthers()
		}
		if changes.HasFiles() { // say nothing about mere new times and empty directories
			w.tellUser(log, "%s changes to %s do not come back%s", refusal, describeChanges(changes), a.withholdChanges(changes, end))
		}
	default:
		for _, note := range changes.Notes {
			w.tellUser(log, "%s", note)
		}
		if end.OthersStillRun {
			return a.returnChanges(ctx, changes, end)
		}
		if !changes.IsEmpty() {
			w.changes = changes
		}
	}
	a.withholdCommits(changes, end, log)
	return nil
}

func (end WorkspaceEnd) hasExited() bool {
	kind := end.Outcome.GetKind()
	return kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED
}

// describeRefusal returns "" if the changes may be written back. Otherwise it returns the reason,
// as the start of a message that ends with "changes do not come back".
func describeRefusal(changes *workspace.Changes, end WorkspaceEnd) string {
	switch {
	case jobkind.HasPrepareFailed(end.Outcome):
		return "prepare's"
	case changes.HasMissedHistory:
		return "git has lacked history or a filter, so the command's"
	case changes.HasMovedHead:
		return "the command has moved HEAD or the stash, so its"
	case !end.hasExited(), end.OthersStillRun && !end.HasClient:
		return "the command was stopped, so its"
	}
	return ""
}

func (a *Attempt) findLastChanges(end WorkspaceEnd) (*workspace.Changes, error) {
	if end.OthersStillRun {
		return a.edits.Load().scanBeforeLeaving()
	}
	a.endEdits()
	w := a.workspace
	a.update.Command = w.request.Command
	a.update.Job = a.Job()
	changes, err := a.endUpdate(w)
	if err != nil {
		a.dropWorkspace(w, "the last command left files that the worker could not read")
	}
	return changes, err
}

func (a *Attempt) endUpdate(w *openWorkspace) (*workspace.Changes, error) {
	root, err := helddir.OpenRoot(w.Dir, w.dirName)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	all, err := a.update.EndLastCommand(root, w.copy.Dir)
	s := a.edits.Load()
	if err != nil || s == nil {
		return all, err
	}
	if s.hasPrompts || !w.request.WriteBack {
		// Warn only for shells; other commands' input is data. A shell with --no-write-back has no
		// prompts.
		s.warnOfUncheckedLines(all)
	}
	own := a.update.SelectOwn(all, s.command)
	if _, _, byGit := a.update.SelectDoubtful(all, s.command); byGit.HasFiles() && own.IsEmpty() {
		byGit.HasMovedHead = true // this gets the changes stored for download, since some may be typed by hand
		return byGit, nil
	}
	own.Notes = append(own.Notes, describeDoubts(a.update, all, s.command)...)
	return own, nil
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
	if end.OthersStillRun {
		a.leaveWorkspace(end)
		return
	}
	a.endEdits()
	if s := a.edits.Load(); s != nil && s.hasKilledCommand {
		end.WasKilled = true
	}
	w := a.workspace
	defer a.manager.workspaceJobs.CompareAndDelete(w.key.ID(), a.grant.Proof.GetJob())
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
		err = a.FinishSource(context.WithoutCancel(ctx), Tree{Root: w.Dir, Dir: w.dirName}, w.Owner)
		a.endEdits()
		if err == nil {
			_, err = a.endUpdate(w)
		}
	}
	if err == nil {
		err = w.copy.MoveIn(w.Dir, w.listDirs())
	}
	w.copy.Contents = nil
	if err == nil && a.manager.cfg.Limit > 0 {
		w.copy.Contents = &copies.Contents{}
		w.copy.Contents.Bytes, err = copies.MeasureBytes(w.copy.TreeDir())
	}
	if err = cmp.Or(err, a.update.Write(w.copy.SourcesFile())); err != nil {
		return err
	}
	if err := store.PutCopy(w.copy); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leftCache, a.workspace, a.update = w.key.ID(), nil, nil
	return nil
}

// dropWorkspace gives up a workspace. The next command is told why.
func (a *Attempt) dropWorkspace(w *openWorkspace, why string) {
	a.manager.workspaceJobs.CompareAndDelete(w.key.ID(), a.grant.Proof.GetJob())
	a.manager.store.DiscardCopies(w.copy)
	a.manager.store.AddNote(w.key, "%s", why)
	a.workspace, a.update = nil, nil
}
