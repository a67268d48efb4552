package dirsync

import (
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// Several commands can run in one directory, and a scan cannot tell which command has written a
// file. So the worker scans whenever a command becomes busy or idle, and each new change is attributed
// to all commands that were busy since the previous scan. The change is written back with the
// command that became busy last. Commands with --live rank after all others, since they are always
// busy. But a plain command waits for no other plain one: whichever ends first takes the change along.

// Command is one of the commands in a directory.
type Command struct {
	Job     uint64
	IsIdle  bool // the command is a shell at its prompt, or has ended
	IsLive  bool // the command has --live, and is not a shell
	IsPlain bool // it is neither that, nor a shell
	IsHook  bool // a git hook runs it

	busyOrder        int  // higher for a command that has become busy later
	hasLackedObject  bool // git needed something that was not uploaded, while the command was busy
	hasAskedForIt    bool // that may have been the command's own git
	hasLackedHistory bool // likewise, and the object is one for layers.LackedHistory
	sawOthersGit     bool // HEAD or the stash had moved while this command and another were busy
}

// changeAuthors says which commands may have made the change of one name.
type changeAuthors struct {
	version    version
	commands   []*Command // the likeliest author first; empty: any command may bring the change back
	isWithheld bool       // one of the commands was stopped, so the file may be half written
	// a scan saw the change while HEAD or the stash had moved, so writing it back could undo the
	// user's work
	mayBeByGit bool
	// the user switched branches before their tree took the change; mayBeByGit is set too
	isForOtherBranch bool
}

// staysOnWorker reports whether the change must never reach the user's tree.
func (change changeAuthors) staysOnWorker() bool { return change.isWithheld || change.mayBeByGit }

// AddCommand notes that a command begins. If other commands are running, the caller must scan first, so that the new
// command does not count as an author of their changes.
func (t *Tracker) AddCommand(c *Command, request *pb.Workspace) {
	t.commands = append(t.commands, c)
	t.noteRequest(request)
	t.MarkBusy(c)
}

// BeginSharing is called before a command joins, with the result of FindChanges. Until then, a
// plain command is tracked like one that nobody can join.
func (t *Tracker) BeginSharing(root *os.Root, all *Changes) {
	if !t.IsShared() {
		t.beginFollowing(root, all.files)
		t.attributeChanges(root, all)
	}
}

// IsShared reports whether the directory gets edits, and so may have several commands.
func (t *Tracker) IsShared() bool { return t.authorsByName != nil }

// MarkBusy notes that a command begins, or a shell runs a line.
func (t *Tracker) MarkBusy(c *Command) {
	t.busyCount++
	c.busyOrder = t.busyCount
	c.IsIdle = false
}

// listPossibleAuthors returns the commands that may have made the latest changes, the likeliest first.
func (t *Tracker) listPossibleAuthors() []*Command {
	authors := slices.DeleteFunc(slices.Clone(t.commands), func(c *Command) bool { return c.IsIdle })
	if len(authors) == 0 { // a process in the background has made the changes, and any command may have started it
		authors = slices.Clone(t.commands)
	}
	rank := func(c *Command) int {
		if c.IsLive {
			return c.busyOrder - t.busyCount // at most 0, and so below all other commands
		}
		return c.busyOrder
	}
	slices.SortFunc(authors, func(a, b *Command) int { return rank(b) - rank(a) })
	return authors
}

// attributeChanges gives the changes that are new in a scan to the commands that may have made them.
// Older changes keep their authors.
func (t *Tracker) attributeChanges(root *os.Root, all *Changes) {
	if !t.IsShared() {
		return
	}
	authors := t.listPossibleAuthors()
	mayBeByGit := all.HasMovedHead || t.hadOtherHead || t.hasOutdatedStash // the way back also rewrites files
	authorsByName := map[string]changeAuthors{}
	for name, now := range all.listVersions() {
		if now.fileType == tree.Regular || now.fileType == tree.Symlink { // the same content with a new time is a new change
			now.modified = tree.Find(all.files, name).OnDisk.Modified
		}
		next, isKnown := t.authorsByName[name]
		if !isKnown || next.version != now {
			// A plain command that has just ended still takes along a file that it may have changed.
			leaving := deleteFromCopy(next.commands, func(c *Command) bool { return !c.IsPlain || slices.Contains(authors, c) })
			next = changeAuthors{version: now, commands: slices.Concat(leaving, authors)}
		}
		next.mayBeByGit = next.mayBeByGit || mayBeByGit
		authorsByName[name] = next
	}
	t.authorsByName = authorsByName
	t.hadOtherHead = all.hasOtherHead
	t.hasOutdatedStash = t.hasOutdatedStash && all.HasMovedHead
	for _, c := range authors {
		c.sawOthersGit = c.sawOthersGit || (mayBeByGit && len(authors) > 1)
	}
	t.attributeLacks(root, all.lackedObjectMarks, authors)
}

// ListGitDirs returns the .git of the uploaded repository, and those of its submodules.
func (t *Tracker) ListGitDirs() (dirs []string) {
	for _, prefix := range listRepositories(t.files) {
		dirs = append(dirs, prefix+".git")
	}
	return dirs
}

// SelectOwn returns the changes of a scan that belong to one command. It includes changes that git
// may have made only if HasMovedHead is set. In that case nothing is written back, and the caller
// stores the changes for download.
func (t *Tracker) SelectOwn(all *Changes, c *Command) *Changes {
	own := all.selectNames(func(name string) bool {
		change := t.authorsByName[name]
		mayBeAuthor := len(change.commands) == 0 || slices.Contains(change.commands, c)
		mayLeaveWorker := !change.isWithheld && (!change.mayBeByGit || all.HasMovedHead)
		return mayBeAuthor && mayLeaveWorker && !change.hasLikelierThan(c)
	})
	own.HasLackedObject = c.hasAskedForIt
	own.HasMissedHistory = c.hasLackedObject && (len(own.shortened) > 0 || own.HasMovedHead)
	return own
}

// hasLikelierThan reports whether a command that is still busy ranks before c as the author of the change.
// For a plain c, other plain commands do not count.
func (change changeAuthors) hasLikelierThan(c *Command) bool {
	likelier := change.commands[:max(0, slices.Index(change.commands, c))]
	return slices.ContainsFunc(likelier, func(other *Command) bool { return !other.IsIdle && !(other.IsPlain && c.IsPlain) })
}

// SelectLost returns the changes that a command may have made, and that stay on the worker because of another command.
func (t *Tracker) SelectLost(all *Changes, c *Command) *Changes {
	mayBeDamaged := !c.hasAskedForIt && t.SelectOwn(all, c).HasMissedHistory
	return all.selectNames(func(name string) bool {
		change := t.authorsByName[name]
		isLost := change.isWithheld || (change.mayBeByGit && c.sawOthersGit) || mayBeDamaged
		return isLost && slices.Contains(change.commands, c)
	})
}

// SelectUncertain returns the changes that a command may have made, but that SelectOwn leaves out.
// The changes in waiting are written back with another command. Those in withheld may be from a
// stopped command, and those in byGit from a checkout or a stash.
func (t *Tracker) SelectUncertain(all *Changes, c *Command) (waiting, withheld, byGit *Changes) {
	possible := all.selectNames(func(name string) bool { return slices.Contains(t.authorsByName[name].commands, c) })
	waiting = possible.selectNames(func(name string) bool {
		return !t.authorsByName[name].staysOnWorker() && t.authorsByName[name].hasLikelierThan(c)
	})
	withheld = possible.selectNames(func(name string) bool { return t.authorsByName[name].isWithheld })
	byGit = possible.selectNames(func(name string) bool {
		return t.authorsByName[name].mayBeByGit && !t.authorsByName[name].isWithheld
	})
	return waiting, withheld, byGit
}

// WithholdChanges marks all changes that a stopped command may have made, so that no other command
// writes them back, and returns them. For a --live command it skips the changes that have a
// likelier author: stopping a development server must not discard the work of a formatter that runs
// beside it. If the command isComplete, nothing is half written, so it skips all changes that a plain command may have made.
func (t *Tracker) WithholdChanges(all *Changes, c *Command, isComplete bool) *Changes {
	isOtherPlain := func(other *Command) bool { return other != c && other.IsPlain }
	isNew := map[string]bool{}
	for name, change := range t.authorsByName {
		hasOtherAuthor := (c.IsLive && change.hasLikelierThan(c)) || (isComplete && slices.ContainsFunc(change.commands, isOtherPlain))
		if slices.Contains(change.commands, c) && !change.isWithheld && !hasOtherAuthor {
			change.isWithheld = true
			t.authorsByName[name] = change
			isNew[name] = true
		}
	}
	return all.selectNames(func(name string) bool { return isNew[name] })
}

// RemoveCommand forgets a command that has ended. The other commands may bring back its remaining changes.
func (t *Tracker) RemoveCommand(c *Command) {
	isEnded := func(other *Command) bool { return other == c }
	t.commands = slices.DeleteFunc(t.commands, isEnded)
	for name, change := range t.authorsByName {
		change.commands = slices.DeleteFunc(slices.Clone(change.commands), isEnded)
		t.authorsByName[name] = change
	}
}

// noteLateEdit remembers an edit of a name if a plain command has begun before the newest command, which brings the
// edits. That plain command may have read the old content, and still be writing an output from it.
func (t *Tracker) noteLateEdit(name string) {
	if first := slices.IndexFunc(t.commands, func(c *Command) bool { return c.IsPlain }); first >= 0 && first < len(t.commands)-1 {
		t.lateEdits[name] = true
	}
}

// EndLastCommand is EndJob for a directory that may have been shared.
func (t *Tracker) EndLastCommand(root *os.Root, clockDir string) (all *Changes, err error) {
	if !t.request.GetRules().GetIsStep() {
		all, err = t.EndJob(root, clockDir)
	} else if t.EndedStep, err = t.EndStep(root, clockDir); err == nil {
		all = t.EndedStep.Changes
	}
	if err != nil {
		return nil, err
	}
	for name := range t.lateEdits {
		if f := tree.Find(t.files, name); f != nil && f.Type != tree.Directory {
			f.Flags |= editedInCommand
		}
	}
	t.attributeChanges(root, all)
	t.HasWithheldChanges = all.selectNames(func(name string) bool { return t.authorsByName[name].staysOnWorker() }).HasFiles()
	return all, nil
}

// selectNames returns a copy of the changes that has only the wanted names.
func (c *Changes) selectNames(isWanted func(name string) bool) *Changes {
	part := &Changes{Commits: c.Commits, Notes: c.Notes, files: c.files}
	part.HasMovedHead = c.HasMovedHead
	part.HasLackedObject = c.HasLackedObject
	part.HasMissedHistory = c.HasMissedHistory
	for _, e := range c.Written {
		if isWanted(e.Name) {
			part.Written = append(part.Written, e)
		}
	}
	isUnwanted := func(name string) bool { return !isWanted(name) }
	part.Removed = deleteFromCopy(c.Removed, isUnwanted)
	part.Deleted = deleteFromCopy(c.Deleted, isUnwanted)
	part.shortened = deleteFromCopy(c.shortened, isUnwanted)
	isUnwantedTime := func(f *pb.FileTime) bool { return isUnwanted(string(f.Name)) }
	part.details.Touched = deleteFromCopy(c.details.Touched, isUnwantedTime)
	part.details.OldFiles = deleteFromCopy(c.details.OldFiles, isUnwantedTime)
	part.details.BeforeEdits = deleteFromCopy(c.details.BeforeEdits, isUnwantedTime)
	part.details.MadeDirs = deleteFromCopy(c.details.MadeDirs, func(name []byte) bool { return isUnwanted(string(name)) })
	part.details.Staged = deleteFromCopy(c.details.Staged, func(f *pb.StagedFile) bool { return isUnwanted(string(f.Name)) })
	part.details.IgnoredMoves = deleteFromCopy(c.details.IgnoredMoves, func(m *pb.IgnoredMove) bool { return isUnwanted(string(m.OldName)) })
	return part
}

func deleteFromCopy[T any](list []T, isUnwanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), isUnwanted)
}
