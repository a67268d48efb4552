package dirsync

import (
	"encoding/binary"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// Git commits and stashes that a job makes are not written back, and the next command removes them.
// Their objects and refs can be stored with the job's artifacts instead.

// Limits on the files of the commits that are stored. They are generous for work done by hand.
const (
	maxCommitFiles = 2000
	maxCommitBytes = 16 << 20
)

var (
	// gitFileName splits a name into a repository's directory and the rest. A submodule that was sent has a .git of its
	// own; one that the job has cloned is in .git/modules.
	gitFileName = regexp.MustCompile(`^((?:.*/)?\.git(?:/modules/.+?)??)/(objects/(?:[0-9a-f]{2}|pack)/[^/]+|(?:worktrees/[^/]+/)?(?:logs/)?(?:HEAD|refs/.+))$`)

	looseObjectName = regexp.MustCompile(`^objects/[0-9a-f]{2}/[0-9a-f]+$`)
	packName        = regexp.MustCompile(`^objects/pack/pack-[0-9a-f]+\.(pack|idx)$`)
	// commitInLog matches the entries of HEAD's log that may have made a commit.
	commitInLog = regexp.MustCompile(`\t(commit|merge|pull|rebase|cherry-pick|revert|am)\b`)
)

// Commits are the commits and stashes that a job has made in one repository.
type Commits struct {
	GitDir string         // relative to the checkout
	Files  []bundle.Entry // named relative to the checkout; empty if they exceed the limits
}

// StoredDir returns the directory that has the files in the job's artifacts.
func (c Commits) StoredDir() string {
	if inTop, isInTop := strings.CutPrefix(c.GitDir+"/", ".git/"); isInTop {
		return path.Join(layers.ChangedGit, inTop)
	}
	// The ".git" suffix keeps a submodule named logs or refs apart from the logs and refs of the
	// repository that contains it.
	return path.Join(layers.ChangedGit, "modules", strings.Replace(c.GitDir+"/", "/.git/", ".git/", 1))
}

// StoredName returns the name that one of the files has in the job's artifacts.
func (c Commits) StoredName(file bundle.Entry) string {
	return c.StoredDir() + strings.TrimPrefix(file.Name, c.GitDir)
}

// gitChanges gathers what a job has written to repositories, by their directories.
type gitChanges map[string]*commitFiles

// commitFiles are the changes in one repository.
type commitFiles struct {
	gitDir               string
	isNew                bool // a job has created, cloned or moved the repository, so all its files count as written
	objects, packs, refs []*tree.File
	newIDs               []string // ids of the new loose objects
}

// addChange records the change of a file in any .git, from old to f. Either may be nil.
func (g gitChanges) addChange(old, f *tree.File) {
	if f == nil || f.Type != tree.Regular {
		return
	}
	parts := gitFileName.FindStringSubmatch(f.Name)
	if parts == nil {
		return
	}
	gitDir := parts[1]
	name := parts[2]
	if g[gitDir] == nil {
		g[gitDir] = &commitFiles{gitDir: gitDir}
	}
	switch c := g[gitDir]; {
	case looseObjectName.MatchString(name):
		c.objects = append(c.objects, f)
		if old == nil {
			c.newIDs = append(c.newIDs, path.Base(path.Dir(name))+path.Base(name))
		}
	case old == nil && packName.MatchString(name):
		c.packs = append(c.packs, f)
	case !strings.HasPrefix(name, "objects/"):
		c.refs = append(c.refs, f)
		c.isNew = c.isNew || (old == nil && name == "HEAD")
	}
}

// addUnsentRepository adds all files of a repository that this job or an earlier one has created,
// if its HEAD or stash has moved after the time since. Such a .git counts as an output, so no scan
// lists it.
func (g gitChanges) addUnsentRepository(root *os.Root, gitDir string, since int64) error {
	disk := tree.NewCursor(root)
	defer disk.Close()
	hasMoved := slices.ContainsFunc([]string{"/logs/HEAD", "/logs/refs/stash"}, func(log string) bool {
		stat, err := disk.Stat(gitDir + log)
		return err == nil && stat.Changed >= since
	})
	if !hasMoved {
		return nil
	}
	repository, err := root.OpenRoot(gitDir)
	if err != nil {
		return err
	}
	defer repository.Close()
	return tree.Walk(repository, func(_ tree.Dir, name string, stat tree.Stat) error {
		g.addChange(nil, &tree.File{Name: path.Join(gitDir, name), Type: tree.TypeOf(stat.Mode), Size: stat.Size, Time: stat.Modified})
		return nil
	})
}

// findCommits returns the repositories in which the job may have made commits, with the files to
// store. The limits apply to all repositories together. git gc moves commits into a pack, which may
// be too large because of everything else in it.
func (g gitChanges) findCommits(disk *tree.Cursor, read readFunc) (found []Commits) {
	room := &commitRoom{files: maxCommitFiles, bytes: maxCommitBytes}
	for _, gitDir := range slices.Sorted(maps.Keys(g)) {
		c := g[gitDir]
		if c.isNew && !c.hasLoggedCommits(read) {
			continue
		}
		var entries []bundle.Entry
		mayBePacked := len(c.packs) > 0 && len(c.refs) > 0
		if mayBePacked {
			entries = room.admitFiles(disk, slices.Concat(c.objects, c.packs, c.refs))
		}
		hasLoose := entries == nil && c.hasLooseCommits(read)
		if hasLoose {
			entries = room.admitFiles(disk, slices.Concat(c.objects, c.refs))
		}
		if mayBePacked || hasLoose {
			found = append(found, Commits{GitDir: gitDir, Files: entries})
		}
	}
	return found
}

// hasLoggedCommits reports whether a repository's reflogs show a commit or a stash, and not only a
// clone and checkouts.
func (c *commitFiles) hasLoggedCommits(read readFunc) bool {
	stashes, _ := read(c.gitDir + "/logs/refs/stash") // either log may be missing
	moves, _ := read(c.gitDir + "/logs/HEAD")
	return len(stashes) > 0 || commitInLog.Match(moves)
}

// hasLooseCommits reports whether a ref or its log names a new loose object. After git stash pop,
// the objects remain but nothing names them.
func (c *commitFiles) hasLooseCommits(read readFunc) bool {
	ids := slices.Sorted(slices.Values(c.newIDs))
	isNew := func(word string) bool {
		_, found := slices.BinarySearch(ids, word)
		return found
	}
	return len(ids) > 0 && slices.ContainsFunc(c.refs, func(ref *tree.File) bool {
		text, err := read(ref.Name)
		return err != nil || slices.ContainsFunc(strings.Fields(string(text)), isNew)
	})
}

// hasStaged reports whether a git index refers to a new object that the user's index lacks. It
// searches the raw file, since every version of the index format stores ids as plain bytes.
func (g gitChanges) hasStaged(sent []tree.File, read readFunc) bool {
	const prefixBytes = 8
	for gitDir, c := range g {
		if c.isNew || len(c.newIDs) == 0 {
			continue
		}
		index, err := read(gitDir + "/index")
		if err != nil {
			return true
		}
		isNew := map[uint64]bool{}
		isUsers := listSentIndexWords(sent, gitDir, read)
		for _, id := range c.newIDs {
			if prefix, err := strconv.ParseUint(id[:min(len(id), 2*prefixBytes)], 16, 64); err == nil && !isUsers[id] {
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

// listSentIndexWords returns the words in the listing of the user's index, among them the ids of its objects.
func listSentIndexWords(sent []tree.File, gitDir string, read readFunc) map[string]bool {
	words := map[string]bool{}
	for _, part := range tree.Below(sent, gitDir+"/"+layers.IndexDir) {
		text, _ := read(part.Name) // if a part cannot be read, more objects count as staged
		for word := range strings.FieldsSeq(string(text)) {
			words[word] = true
		}
	}
	return words
}

// commitRoom is what is left of the limits.
type commitRoom struct {
	files int
	bytes int64
}

// admitFiles returns the entries for files and deducts them from the limits, if all fit. Otherwise
// it returns nil.
func (r *commitRoom) admitFiles(disk *tree.Cursor, files []*tree.File) (entries []bundle.Entry) {
	var bytes int64
	for _, f := range files {
		entry, err := describeChange(disk, f)
		bytes += f.Size
		if err != nil || len(entries) == r.files || bytes > r.bytes {
			return nil
		}
		entries = append(entries, entry)
	}
	r.files -= len(entries)
	r.bytes -= bytes
	return entries
}
