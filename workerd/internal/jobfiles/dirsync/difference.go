package dirsync

import (
	"fmt"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
)

// The record describes the user's tree as the client has delivered it. So one scan against the
// record shows whether the worker's files differ from the user's.

// DescribeDifference returns a warning that names the sources which differ from the user's, or "".
// all is the result of FindChanges. returning holds the changes that are being written back now,
// which are left out; it may be nil.
func (t *Tracker) DescribeDifference(all, returning *Changes) string {
	names := t.listDifferences(all, returning)
	if len(names) == 0 {
		return ""
	}
	return formatDifference(listFirstNames(names), t.adviseOnDifference(all, names[0]))
}

// FindDifferenceForHook names the sources that differ from the user's, unless a hook is their likeliest author.
// If a shell or a --live command is the likeliest author of some, it names only those, and returns that command.
func (t *Tracker) FindDifferenceForHook(all *Changes) (what string, shellOrLive *Command) {
	findAuthor := func(name string) *Command {
		if commands := t.authorsByName[name].commands; len(commands) > 0 {
			return commands[0]
		}
		if !t.IsShared() {
			return t.commands[0]
		}
		return &Command{IsPlain: true} // the author has left
	}
	names := slices.DeleteFunc(t.listDifferences(all, nil), func(name string) bool { return findAuthor(name).IsHook })
	if len(names) == 0 {
		return "", nil
	}
	if i := slices.IndexFunc(names, func(name string) bool { return !findAuthor(name).IsPlain }); i >= 0 {
		shellOrLive = findAuthor(names[i])
		names = slices.DeleteFunc(names, func(name string) bool { return findAuthor(name) != shellOrLive })
	}
	return listFirstNames(names), shellOrLive
}

// listDifferences returns the sorted names for DescribeDifference.
func (t *Tracker) listDifferences(all, returning *Changes) []string {
	names := slices.Clone(all.Deleted)
	for _, e := range all.Written {
		names = append(names, e.Name)
	}
	if returning != nil {
		isReturning := returning.listVersions()
		names = slices.DeleteFunc(names, func(name string) bool {
			now, isListed := isReturning[name]
			declined, isDeclined := t.declined[name]
			return isListed && (!isDeclined || declined != now)
		})
	}
	names = slices.DeleteFunc(names, func(name string) bool { return t.isExtraLink(all, name) })
	for i := range all.files {
		const refusedOverSource = onlyHere | replacesSent // rule 4
		if all.files[i].Flags&refusedOverSource == refusedOverSource {
			names = append(names, all.files[i].Name)
		}
	}
	slices.SortFunc(names, tree.CompareNames)
	return names
}

// isExtraLink reports whether a changed name is a link that the user's tree has declined, and that hides no
// source. The write-back has named that link, and the worker has all of the user's sources.
func (t *Tracker) isExtraLink(all *Changes, name string) bool {
	f := tree.Find(all.files, name)
	isDeclined := f != nil && f.Type == tree.Symlink && t.declinedLinks[name] == f.Digest
	if !isDeclined || t.conflicts[name] {
		return false
	}
	recorded := tree.Find(t.files, name)
	return recorded == nil || recorded.Flags&(onlyHere|replacesSent) == onlyHere
}

func formatDifference(what, advice string) string {
	return fmt.Sprintf("warning: the worker differs from your tree in %s: %s", what, advice)
}

func listFirstNames(names []string) string {
	const maxNames = 3
	shown := fmt.Sprintf("%q", names[0])
	for _, name := range names[1:min(len(names), maxNames)] {
		shown += fmt.Sprintf(", %q", name)
	}
	if len(names) > maxNames {
		shown += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	return shown
}

// adviseOnDifference says why a file differs from the user's, and how to resolve the difference.
func (t *Tracker) adviseOnDifference(all *Changes, name string) string {
	const replace = "save yours to replace it"
	_, isDeclined := t.declined[name]
	change, isChange := t.authorsByName[name]
	switch {
	case all.hasOtherHead:
		return "HEAD has moved there, so nothing comes back; undo that there, or check out the same branch or commit here"
	case all.HasMovedHead:
		return "the stash has moved there, so nothing comes back; pop or drop it there"
	case t.conflicts[name]: // another save would be refused too
		return "your version has not replaced the command's; undo the change there"
	case change.isForOtherBranch:
		return "you have switched branches since that change; " + replace + ", or touch it there to copy it here"
	case change.staysOnWorker():
		return "git or a stopped command may have made that change; " + replace + ", or touch it there to copy it here"
	case !t.request.WriteBack:
		return "nothing comes back with --no-write-back; " + replace
	case len(all.shortened) > 0 && slices.ContainsFunc(change.commands, func(c *Command) bool { return c.hasLackedObject }):
		return "git has lacked history or a filter there, so nothing comes back; " + replace
	case isDeclined: // the client has said why, and the reason may pass, as with a full disk
		return "your tree has not taken that change, and weir will offer it again; " + replace
	case !isChange:
		return "your tree has refused that change; " + replace
	}
	return "a command's changes have not come back yet; they do when that command ends, or returns to its own prompt"
}

// DescribeUncheckedLines returns the warning for shell lines that ran without a check between them,
// or "" if they have moved neither HEAD nor the stash. headStamps is the result of StampHeads before
// the first of those lines.
func (c *Changes) DescribeUncheckedLines(headStamps string) string {
	if c.headStamps == headStamps {
		return ""
	}
	return "warning: your last lines ran without a check between them, and may have seen " +
		"other files, since git has moved HEAD or the stash meanwhile"
}
