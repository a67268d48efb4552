package dirsync

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// The steps of a CI job expect one directory, as on a runner. So nothing is undone in their workspace: a change that has
// not reached the runner stays, until the runner changes that file. The record lists such changes, each with the
// version that the runner had. That includes deletions, and the changes in .git, where refs stay or go together.

// keptChange is a name that a step has written or removed.
type keptChange struct {
	Name []byte `json:"name"`
	Sent string `json:"sent,omitempty"` // the runner's version, from identifySent
	// SentContent is like Sent, but without the file's time.
	SentContent string `json:"content,omitempty"`
	// MayReturn means that the last step has made the change, and that the runner has it if that step's write-back has worked.
	MayReturn bool `json:"may_return,omitempty"`
	// IsSecret means that a step with a secret has changed the name, so it must not leave the worker.
	IsSecret bool `json:"secret,omitempty"`
}

// keptChanges holds keptChange values by name.
type keptChanges map[string]keptChange

func (r *Record) indexKeptChanges() keptChanges {
	byName := keptChanges{}
	for _, change := range r.KeptChanges {
		byName[string(change.Name)] = change
	}
	return byName
}

func (s keptChanges) list() []keptChange {
	return slices.SortedFunc(maps.Values(s), func(a, b keptChange) int { return slices.Compare(a.Name, b.Name) })
}

// identifySent is layers.IdentifyVersion, without the times that do not show a change by the runner.
func identifySent(f *tree.File) string {
	if f != nil && (f.Type == tree.Directory || tree.IsInGit(f.Name)) {
		return identifyContent(f)
	}
	return layers.IdentifyVersion(f)
}

func identifyContent(f *tree.File) string {
	if f == nil {
		return ""
	}
	return layers.IdentifyVersion(&tree.File{Type: f.Type, IsExecutable: f.IsExecutable, Digest: f.Digest})
}

// splitGitName divides a name into a .git and the rest. gitDir is "" if the name is not inside one.
func splitGitName(name string) (gitDir, rest string) {
	before, rest, isInGit := strings.Cut("/"+name, "/.git/")
	if !isInGit {
		return "", name
	}
	return (before + "/.git")[1:], rest
}

// noteKeptChanges adds the differences between the record and files to the record's KeptChanges.
func (t *Tracker) noteKeptChanges(files []tree.File) {
	changes := t.indexKeptChanges()
	for old, f := range tree.Diff(t.files, files) {
		name := cmp.Or(old, f).Name
		gitDir, inGit := splitGitName(name)
		isLostObject := gitDir != "" && f == nil && tree.IsWithin(inGit, "objects") // the runner's refs may need it
		if isLostObject || (gitDir != "" && isMarkOfLackedObject(name)) {
			continue
		}
		change, isListed := changes[name]
		if !isListed {
			change = keptChange{Name: []byte(name), Sent: identifySent(old), SentContent: identifyContent(old)}
		}
		change.IsSecret = change.IsSecret || t.HasSecrets
		changes[name] = change
		if identifyContent(f) == change.SentContent { // the step has undone an earlier one's change
			delete(changes, name)
		}
	}
	t.KeptChanges = changes.list()
}

// MarkReturning notes the changes of the last step that are on their way to the runner.
func (t *Tracker) MarkReturning(c *Changes) {
	isReturning := map[string]bool{}
	for _, name := range c.listNames() {
		for ; name != "." && !isReturning[name]; name = path.Dir(name) {
			isReturning[name] = true
		}
	}
	for i := range t.KeptChanges {
		t.KeptChanges[i].MayReturn = isReturning[string(t.KeptChanges[i].Name)]
	}
	t.HasReturnedIndex = len(c.details.Staged) > 0
}

// listNames returns the files and directories that were written, made or removed.
func (c *Changes) listNames() []string {
	names := slices.Clone(c.Removed)
	for _, e := range c.Written {
		names = append(names, e.Name)
	}
	for _, name := range c.details.MadeDirs {
		names = append(names, string(name))
	}
	return names
}

// selectNewlyStaged returns those of a step's staged entries that no earlier step has staged, and remembers them.
func (t *Tracker) selectNewlyStaged(staged []*pb.StagedFile) []*pb.StagedFile {
	isEarlier := map[string]bool{}
	for _, entry := range t.KeptStaged {
		isEarlier[entry] = true
	}
	if len(staged) > 0 { // otherwise the step may have left the index alone
		t.KeptStaged = nil
	}
	return slices.DeleteFunc(staged, func(f *pb.StagedFile) bool {
		entry := fmt.Sprintf("%x %o %x %t", f.Name, f.Mode, f.Id, f.IsOnlyAnnounced)
		t.KeptStaged = append(t.KeptStaged, entry)
		return isEarlier[entry]
	})
}

// SplitSecret divides a step's changes. secret has the names that a step with a secret has changed, now or earlier.
func (t *Tracker) SplitSecret(all *Changes) (public, secret *Changes) {
	changes := t.indexKeptChanges()
	public = all.selectNames(func(name string) bool { return !t.HasSecrets && !changes[name].IsSecret })
	secret = all.selectNames(func(name string) bool { return changes[name].IsSecret })
	if t.HasSecrets {
		secret.details.Staged = all.details.Staged
	}
	return public, secret
}

// chooseKeptChanges decides which changes of earlier steps stay. Call it once the report has been read.
func (p *planner) chooseKeptChanges() {
	stay := p.last.indexKeptChanges()
	for name, change := range stay {
		sent := tree.Find(p.upload.Files, name)
		_, isRefused := p.refused[name]
		hasReturned := change.MayReturn && p.hasArrived && !isRefused
		change.MayReturn = false
		stay[name] = change
		if hasReturned || change.Sent != identifySent(sent) {
			delete(stay, name)
		}
	}
	p.hasArrived = true
	p.hasLostChanges = false
	p.refused = nil
	if len(stay) > 0 {
		p.giveWayToRunner(stay)
		p.keepParents(stay)
	}
	p.keptChanges = stay
}

// giveWayToRunner removes the changes that cannot stay beside those of the runner.
func (p *planner) giveWayToRunner(stay keptChanges) {
	hasNewRefs := map[string]bool{}
	for old, f := range tree.Diff(p.last.files, p.upload.Files) {
		name := cmp.Or(old, f).Name
		if _, isStaying := stay[name]; isStaying {
			continue
		}
		if gitDir, inGit := splitGitName(name); gitDir != "" && isOfRefs(inGit) {
			hasNewRefs[gitDir] = true
		}
		if f == nil {
			continue
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) { // the runner's file needs its directories
			delete(stay, dir)
		}
		for _, below := range tree.Below(p.last.files, name) { // it replaces a directory
			delete(stay, below.Name)
		}
	}
	maps.DeleteFunc(stay, func(name string, _ keptChange) bool {
		gitDir, inGit := splitGitName(name)
		return hasNewRefs[gitDir] && (isOfRefs(inGit) || tree.IsWithin(inGit, "logs"))
	})
}

// isOfRefs reports whether a name in a .git holds refs.
func isOfRefs(name string) bool {
	return name == "HEAD" || name == "packed-refs" || tree.IsWithin(name, "refs")
}

// keepParents adds the directories that the upload lacks, and in which a step's file stays.
func (p *planner) keepParents(stay keptChanges) {
	for _, name := range slices.Collect(maps.Keys(stay)) {
		if !p.last.Has(name) {
			continue
		}
		for dir := path.Dir(name); dir != "." && tree.Find(p.upload.Files, dir) == nil; dir = path.Dir(dir) {
			if _, isListed := stay[dir]; !isListed {
				stay[dir] = keptChange{Name: []byte(dir)}
			}
		}
	}
}

// keepStepsVersion plans to leave a name as a step has left it, if that change stays. old and sent may be nil.
func (p *planner) keepStepsVersion(old, sent *tree.File) (isKept bool) {
	name := cmp.Or(old, sent).Name
	if _, isKept = p.keptChanges[name]; !isKept {
		return false
	}
	if old == nil {
		p.staying = append(p.staying, tree.File{Name: name, Type: tree.Absent})
		return true
	}
	f := *old
	f.Layer = noLayer
	f.Flags = byCommand | old.Flags&(hasOldTime|replacesSent)
	p.staying = append(p.staying, f)
	return true
}

// listKeptIndexes returns the prefixes of the repositories that keep the index of the earlier steps, since
// the runner's is as it was.
func (p *planner) listKeptIndexes() []string {
	if p.last.HasReturnedIndex && p.isWrittenBack { // the runner has had that index, and may have reset it
		return nil
	}
	hasNewIndex := map[string]bool{}
	for old, f := range tree.Diff(p.last.files, p.upload.Files) {
		if name := cmp.Or(old, f).Name; isIndexPart(name) {
			gitDir, _ := splitGitName(name)
			hasNewIndex[gitDir] = true
		}
	}
	return slices.DeleteFunc(listRepositories(p.last.files), func(prefix string) bool { return hasNewIndex[prefix+".git"] })
}

// RenewAll makes DateChanges count all sources as changed. why follows "since" in a note.
func (u *Update) RenewAll(why string) {
	u.renewsAll = true
	u.addNote("all sources count as changed, since %s", why)
}
