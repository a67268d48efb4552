package workspace

import (
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// Several commands can run in one directory. No scan can tell which of them has written a file, so each change is
// claimed by all that were busy since the scan before. The caller scans whenever one becomes busy or stops being so.
// Of several, the one that began last is the likeliest, and a command with --live the least: it is always busy.

// Command is one of the commands in a directory.
type Command struct {
	IsIdle bool // it is a shell at its prompt
	IsLive bool // it has --live, and is no shell

	turn            int // a command that has become busy later has a higher one
	hasLackedObject bool
}

// claim says whose a change is.
type claim struct {
	version    version
	commands   []*Command // the likeliest first; none: whichever asks first
	isWithheld bool       // its command was stopped, so it must not reach the user's tree
	mayBeGits  bool       // it was there while HEAD or the stash had moved, so it may undo the user's work
}

func (claim claim) staysHere() bool { return claim.isWithheld || claim.mayBeGits }

// AddCommand is called for each command, after a scan unless it is the first.
func (u *Update) AddCommand(c *Command, number uint64) {
	u.commands = append(u.commands, c)
	u.LatestCommand = max(u.LatestCommand, number)
	u.MarkBusy(c)
}

// MarkBusy notes that a command begins, or a shell runs a line.
func (u *Update) MarkBusy(c *Command) {
	u.turns++
	c.turn = u.turns
	c.IsIdle = false
}

// listSuspects returns the commands that may have made the latest changes, the likeliest first.
func (u *Update) listSuspects() []*Command {
	suspects := slices.DeleteFunc(slices.Clone(u.commands), func(c *Command) bool { return c.IsIdle })
	if len(suspects) == 0 { // a process in the background
		suspects = slices.Clone(u.commands)
	}
	rank := func(c *Command) int {
		if c.IsLive {
			return c.turn - u.turns
		}
		return c.turn
	}
	slices.SortFunc(suspects, func(a, b *Command) int { return rank(b) - rank(a) })
	return suspects
}

// claimChanges gives the changes that are new in a scan to the commands that may have made them.
func (u *Update) claimChanges(root *os.Root, all *Changes) {
	if u.claims == nil {
		return
	}
	suspects := u.listSuspects()
	claims := map[string]claim{}
	for name, now := range all.listVersions() {
		if now.fileType == tree.Regular || now.fileType == tree.Symlink { // another command may write the same content
			now.modified = tree.Find(all.files, name).OnDisk.Modified
		}
		next, isKnown := u.claims[name]
		if !isKnown || next.version != now {
			next = claim{version: now, commands: suspects}
		}
		next.mayBeGits = next.mayBeGits || all.HasMovedHead || u.hadOtherHead // the way back undoes work too
		claims[name] = next
	}
	u.claims, u.hadOtherHead = claims, all.hasOtherHead
	for _, mark := range all.lackedObjectMarks {
		_ = root.Remove(mark) // if it stays, later commands are warned too
		for _, c := range suspects {
			c.hasLackedObject = true
		}
	}
}

// SelectOwn returns the part of a scan that is one command's. It has git's work only with HasMovedHead.
func (u *Update) SelectOwn(all *Changes, c *Command) *Changes {
	own := all.selectNames(func(name string) bool {
		claim := u.claims[name]
		isClaimed := len(claim.commands) == 0 || slices.Contains(claim.commands, c)
		return isClaimed && !claim.isWithheld && (!claim.mayBeGits || all.HasMovedHead) && !claim.hasLikelierThan(c)
	})
	own.HasLackedObject = c.hasLackedObject
	own.HasMissedHistory = own.HasLackedObject && (len(own.shortened) > 0 || own.HasMovedHead)
	return own
}

// hasLikelierThan reports whether another command, which is still busy, is more likely to have made the change.
func (claim claim) hasLikelierThan(c *Command) bool {
	likelier := claim.commands[:max(0, slices.Index(claim.commands, c))]
	return slices.ContainsFunc(likelier, func(other *Command) bool { return !other.IsIdle })
}

// SelectDoubtful returns the changes that a command may have made, but that SelectOwn leaves out: those that wait for
// another command, those that were withheld with another's, and those that may be git's.
func (u *Update) SelectDoubtful(all *Changes, c *Command) (waiting, withheld, gits *Changes) {
	claimed := all.selectNames(func(name string) bool { return slices.Contains(u.claims[name].commands, c) })
	waiting = claimed.selectNames(func(name string) bool { return !u.claims[name].staysHere() && u.claims[name].hasLikelierThan(c) })
	withheld = claimed.selectNames(func(name string) bool { return u.claims[name].isWithheld })
	return waiting, withheld, claimed.selectNames(func(name string) bool { return u.claims[name].mayBeGits && !u.claims[name].isWithheld })
}

// WithholdChanges keeps all that a command may have changed from coming back with the work of others, and returns it.
// Stopping a development server does not cost a formatter its work, though.
func (u *Update) WithholdChanges(all *Changes, c *Command) *Changes {
	isNew := map[string]bool{}
	for name, claim := range u.claims {
		isOthers := c.IsLive && claim.hasLikelierThan(c)
		if slices.Contains(claim.commands, c) && !claim.isWithheld && !isOthers {
			claim.isWithheld = true
			u.claims[name] = claim
			isNew[name] = true
		}
	}
	return all.selectNames(func(name string) bool { return isNew[name] })
}

// RemoveCommand leaves what has not come back of a command's changes to the others.
func (u *Update) RemoveCommand(c *Command) {
	isEnded := func(other *Command) bool { return other == c }
	u.commands = slices.DeleteFunc(u.commands, isEnded)
	for name, claim := range u.claims {
		claim.commands = slices.DeleteFunc(slices.Clone(claim.commands), isEnded)
		u.claims[name] = claim
	}
}

// EndLastCommand is EndJob for a directory that may have been shared.
func (u *Update) EndLastCommand(root *os.Root, clockDir string) (all *Changes, err error) {
	all, err = u.EndJob(root, clockDir)
	if err != nil {
		return nil, err
	}
	u.claimChanges(root, all)
	u.HasWithheldChanges = all.selectNames(func(name string) bool { return u.claims[name].staysHere() }).HasFiles()
	return all, nil
}

// hasWithheldVersion reports whether a name is still as a stopped command has left it. An edit of a client of 0.6.0 then replaces it.
func (e *editor) hasWithheldVersion(name string) bool {
	claim := e.claims[name]
	switch {
	case e.edit.SaveWins || !claim.isWithheld || claim.version.fileType == tree.Directory:
		return false
	case claim.version.fileType == tree.Absent:
		return e.isOnDisk(name, nil)
	}
	stat, err := e.disk.Stat(name)
	return err == nil && stat.Modified == claim.version.modified
}

// selectNames returns the changes of some names.
func (c *Changes) selectNames(isWanted func(name string) bool) *Changes {
	part := &Changes{Commits: c.Commits, Notes: c.Notes, files: c.files}
	part.HasMovedHead, part.HasLackedObject, part.HasMissedHistory = c.HasMovedHead, c.HasLackedObject, c.HasMissedHistory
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
	part.details.IgnoredMoves = deleteFromCopy(c.details.IgnoredMoves, func(m *pb.IgnoredMove) bool { return isUnwanted(string(m.OldName)) })
	return part
}

func deleteFromCopy[T any](list []T, isUnwanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), isUnwanted)
}
