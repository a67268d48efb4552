package workspace

import (
	"encoding/binary"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Commits and stashes do not come back, and the next command removes them. Their objects and refs can be stored instead.

// Limits on the files of the commits that are stored. They are generous for work done by hand.
const (
	maxCommitFiles = 2000
	maxCommitBytes = 16 << 20
)

var (
	refName  = regexp.MustCompile(`^\.git/(logs/)?(HEAD|refs/.+)$`)
	packName = regexp.MustCompile(`^\.git/objects/pack/pack-[0-9a-f]+\.(pack|idx)$`)
)

// commitFiles gathers what a job has written to .git.
type commitFiles struct {
	objects, packs, refs []*tree.File        // of the repository at the top
	newIDs               map[string][]string // of the new objects, by the path of any .git
}

// addChange takes two versions of a file in any .git. Either may be nil.
func (c *commitFiles) addChange(old, f *tree.File) {
	if old == nil && looseObjectName.MatchString(f.Name) {
		dir, base := path.Split(f.Name)
		gitDir := path.Join(dir, "../..")
		c.newIDs[gitDir] = append(c.newIDs[gitDir], path.Base(dir)+base)
	}
	switch {
	case f == nil || f.Type != tree.Regular || !strings.HasPrefix(f.Name, ".git/"):
	case looseObjectName.MatchString(f.Name):
		c.objects = append(c.objects, f)
	case old == nil && packName.MatchString(f.Name):
		c.packs = append(c.packs, f)
	case refName.MatchString(f.Name):
		c.refs = append(c.refs, f)
	}
}

// findCommits reports whether the job may have made commits, and returns their files unless those are too many.
// git gc moves commits into a pack, which may be too large because of all else that it holds.
func (c *commitFiles) findCommits(disk *tree.Cursor, read readFunc) (entries []bundle.Entry, hasCommits bool) {
	mayBePacked := len(c.packs) > 0 && len(c.refs) > 0
	if mayBePacked {
		entries = describeCommitFiles(disk, slices.Concat(c.objects, c.packs, c.refs))
	}
	if entries == nil && c.hasLooseCommits(read) {
		return describeCommitFiles(disk, slices.Concat(c.objects, c.refs)), true
	}
	return entries, mayBePacked
}

// hasLooseCommits reports whether a ref or its log names a new loose object. None does after git stash pop.
func (c *commitFiles) hasLooseCommits(read readFunc) bool {
	ids := slices.Sorted(slices.Values(c.newIDs[".git"]))
	isNew := func(word string) bool {
		_, found := slices.BinarySearch(ids, word)
		return found
	}
	return len(ids) > 0 && slices.ContainsFunc(c.refs, func(ref *tree.File) bool {
		text, err := read(ref.Name)
		return err != nil || slices.ContainsFunc(strings.Fields(string(text)), isNew)
	})
}

// hasStaged reports whether an index has a new object. Every version of that format has the ids as plain bytes.
func (c *commitFiles) hasStaged(read readFunc) bool {
	const prefixBytes = 8
	for gitDir, ids := range c.newIDs {
		index, err := read(gitDir + "/index")
		if err != nil {
			return true
		}
		isNew := map[uint64]bool{}
		for _, id := range ids {
			if prefix, err := strconv.ParseUint(id[:min(len(id), 2*prefixBytes)], 16, 64); err == nil {
				isNew[prefix] = true
			}
		}
		for ; len(index) >= prefixBytes; index = index[1:] {
			if isNew[binary.BigEndian.Uint64(index)] {
				return true
			}
		}
	}
	return false
}

// describeCommitFiles returns none if there are too many.
func describeCommitFiles(disk *tree.Cursor, files []*tree.File) (entries []bundle.Entry) {
	var bytes int64
	for _, f := range files {
		entry, err := describeChange(disk, f)
		bytes += f.Size
		if err != nil || len(entries) == maxCommitFiles || bytes > maxCommitBytes {
			return nil
		}
		entries = append(entries, entry)
	}
	return entries
}
