package gitexport

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
)

// listWithdrawnFiles returns the files that unpushed commits have written and then deleted. They may
// be secrets that were committed by mistake. The result maps their object ids to their names, as
// git quotes them. It examines commits and their ancestors.
//
// Everyday commands such as git show need the files of h.snapshots, whose ids are in snapshotFiles.
// So such a file counts only if unpushed commits have added it, and git now ignores its name.
func (x *export) listWithdrawnFiles(
	ctx context.Context,
	l *objectList,
	h *history,
	commits, snapshotFiles []string,
) (map[string]string, error) {
	if len(commits) == 0 {
		return nil, nil
	}
	changes, err := x.diffUnpushed(ctx, l, h, commits)
	if err != nil {
		return nil, err
	}
	isIgnored := changes.findIgnoredRemovals(ctx, x.from)
	names := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(changes.findWithdrawn(isIgnored))) {
		for _, id := range changes.versions[name] {
			names[id] = name
		}
	}
	isSecret := func(name string) bool { return isIgnored[name] && changes.hasCreated(name) }
	isWithdrawn := func(id string) bool { return names[id] != "" }
	needed := snapshotFiles
	if slices.ContainsFunc(slices.Collect(maps.Keys(isIgnored)), isSecret) && slices.ContainsFunc(needed, isWithdrawn) {
		needed, err = x.listFilesReplacedInHead(ctx, h.snapshots, isSecret)
	}
	for _, id := range needed {
		delete(names, id)
	}
	return names, err
}

// listFilesReplacedInHead returns the ids of the files that commits have, and that HEAD lacks or
// has in another version. It leaves out the names for which isSkipped is true.
func (x *export) listFilesReplacedInHead(
	ctx context.Context,
	commits []string,
	isSkipped func(name string) bool,
) (ids []string, err error) {
	var pairs []string
	for _, commit := range commits {
		pairs = append(pairs, commit+" "+x.refs.head) // git takes the second commit for the first one's parent
	}
	out, err := x.runGit(ctx, pairs, "diff-tree", "--stdin", "--no-commit-id", "-r")
	if err != nil {
		return nil, err
	}
	for name, versions := range parseFileChanges(out).versions {
		if !isSkipped(name) {
			ids = append(ids, versions...)
		}
	}
	return ids, nil
}

// diffUnpushed returns the changes in the unpushed ones of commits and their ancestors.
func (x *export) diffUnpushed(ctx context.Context, l *objectList, h *history, commits []string) (*fileChanges, error) {
	count := maxCommitsWithFiles + len(h.added.commits)
	if x.sendsUnpushedTips(l) { // an old tag's files are sent too
		count += len(h.commits)
	}
	unpushed, err := x.listRange(ctx, commits, x.listPushedTips(ctx), "--parents", x.limitCommits(count))
	if err != nil || unpushed == "" {
		return &fileChanges{}, err
	}
	var all, merges []string
	for line := range strings.Lines(unpushed) {
		ids := strings.Fields(line) // a commit and its parents
		all = append(all, ids[0])
		if len(ids) > 2 {
			merges = append(merges, ids[0])
		}
	}
	changes, err := x.runGit(ctx, all, "diff-tree", "--stdin", "--no-commit-id", "--root", "-r", "-M") // skips merges
	if err != nil || len(merges) == 0 {
		return parseFileChanges(changes), err
	}
	// A merge's own changes are the files that differ from all its parents. Look for no renames
	// here: a partial clone would fetch the other side's files for that.
	inMerges, err := x.runGit(ctx, merges, "diff-tree", "--stdin", "--no-commit-id", "-r", "-c", "--raw")
	if err != nil {
		return nil, err
	}
	c := parseFileChanges(changes + inMerges)
	dropped, err := x.runGit(ctx, merges, "diff-tree", "--stdin", "--no-commit-id", "-r", "-m", "--diff-filter=D", "--name-only")
	c.addDroppedByMerges(dropped)
	return c, err
}

// digestPushed returns a text that changes when other commits count as pushed. It returns "" if the
// export holds back no file, since a push then changes nothing.
func (x *export) digestPushed(ctx context.Context) string {
	if _, err := os.Stat(filepath.Join(x.to, layers.HeldBack)); err != nil {
		return ""
	}
	return digestValues(x.listPushedTips(ctx))
}

// fileChanges says what some commits have done to files. Names are as git quotes them.
type fileChanges struct {
	versions map[string][]string // the ids of the new contents of each name
	oldNames map[string][]string // the names that were renamed to each name
	isAdded  map[string]bool
	deleted  []string
}

// parseFileChanges reads the raw output of git diff-tree.
func parseFileChanges(out string) *fileChanges {
	c := &fileChanges{versions: map[string][]string{}, oldNames: map[string][]string{}, isAdded: map[string]bool{}}
	for line := range strings.Lines(out) {
		change, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		if oldName, newName, ok := strings.Cut(name, "\t"); ok {
			c.oldNames[newName] = append(c.oldNames[newName], oldName)
			name = newName
		}
		fields := strings.Fields(change) // the modes, the ids and a status; the last id is the new one
		switch status := fields[len(fields)-1]; {
		case status[0] == 'D':
			c.deleted = append(c.deleted, name)
		case status != "R100": // a plain rename adds no content
			c.versions[name] = append(c.versions[name], fields[len(fields)-2])
			c.isAdded[name] = c.isAdded[name] || status[0] == 'A'
		}
	}
	return c
}

// addDroppedByMerges takes lines with the names that a merge lacks, although one of its parents has them.
// Such a name counts as deleted if these commits have added it, unless the other side has only renamed it.
func (c *fileChanges) addDroppedByMerges(lines string) {
	isRenamed := map[string]bool{}
	for _, name := range c.listOldNames() {
		isRenamed[name] = true
	}
	for line := range strings.Lines(lines) {
		if name := strings.TrimSuffix(line, "\n"); c.isAdded[name] && !isRenamed[name] {
			c.deleted = append(c.deleted, name)
		}
	}
}

func (c *fileChanges) listOldNames() []string {
	return slices.Concat(slices.Collect(maps.Values(c.oldNames))...)
}

// hasCreated reports whether the commits have added a file of that name, or renamed one to it.
func (c *fileChanges) hasCreated(name string) bool {
	return c.isAdded[name] || len(c.oldNames[name]) > 0
}

// findIgnoredRemovals returns the deleted names, and the old names of renamed files, that git now ignores.
func (c *fileChanges) findIgnoredRemovals(ctx context.Context, dir string) map[string]bool {
	quotedNames := map[string]string{}
	for _, quoted := range slices.Concat(c.deleted, c.listOldNames()) {
		name := unquoteName(quoted)
		if !isBelowLink(dir, name) { // git refuses to answer for such a name
			quotedNames[name] = quoted
		}
	}
	// Ignore the error: listing the tree's files reports ignore rules that git cannot read.
	names, _ := tree.FindIgnoredByRules(ctx, dir, slices.Sorted(maps.Keys(quotedNames)))
	isIgnored := map[string]bool{}
	for name := range names {
		isIgnored[quotedNames[name]] = true
	}
	return isIgnored
}

// findWithdrawn returns the deleted names and their earlier names. A renamed file counts as deleted
// if git now ignores its old name, because git takes the change from .env to .env.example for a rename.
func (c *fileChanges) findWithdrawn(isIgnored map[string]bool) map[string]bool {
	pending := slices.AppendSeq(slices.Clone(c.deleted), maps.Keys(isIgnored))
	isWithdrawn := map[string]bool{}
	for i := 0; i < len(pending); i++ {
		if !isWithdrawn[pending[i]] {
			isWithdrawn[pending[i]] = true
			pending = append(pending, c.oldNames[pending[i]]...)
		}
	}
	return isWithdrawn
}

func unquoteName(quoted string) string {
	if quoted[0] != '"' {
		return quoted
	}
	name, _ := strconv.Unquote(quoted) // Go knows all of git's escapes
	return name
}

func isBelowLink(repoRoot, name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if _, err := os.Readlink(filepath.Join(repoRoot, dir)); err == nil {
			return true
		}
	}
	return false
}

// explainWithheldFiles adds a message that names the withheld files. missingScript prints the message
// when git asks for a missing object.
func explainWithheldFiles(files exportFiles, withheld map[string]string) {
	const maxNames = 20
	if len(withheld) == 0 {
		return
	}
	names := slices.Compact(slices.Sorted(maps.Values(withheld)))
	if len(names) > maxNames {
		names = append(names[:maxNames], fmt.Sprint("and ", len(names)-maxNames, " more"))
	}
	const text = "weir: held back %s: a file that was committed and deleted again may be confidential, " +
		"so it is not sent until you have pushed that commit\n"
	files[layers.HeldBack] = fmt.Appendf(nil, text, strings.Join(names, ", "))
}
