package dirsync

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// On a disk that ignores case, the files of a directory LIB land in an existing lib. A scan would
// then report that the job has moved them, and the write-back would move or delete the user's files.

// checkSpelling returns an error if the disk has put one of the written names under a name in other case.
func checkSpelling(root *os.Root, written []*tree.File) error {
	finder := newCollisionFinder(root)
	defer finder.disk.Close()
	for _, f := range written {
		if other := finder.findCollidingName(f.Name); other != "" {
			collision := &bundle.NameError{Names: []string{f.Name}, Twin: other}
			return fmt.Errorf("%w; rename one of them with git mv, or use --no-write-back", collision)
		}
	}
	return nil
}

// checkNewDirectory returns an error if the disk would merge an edit's new directory with another.
func (e *editor) checkNewDirectory(name string) error {
	finder := newCollisionFinder(e.root)
	defer finder.disk.Close()
	if other := finder.findCollidingName(name); other != "" {
		return fmt.Errorf("the worker's disk takes it and %q for the same name; rename or delete one of them", other)
	}
	return nil
}

// revealCollidingBranch removes the file of the current branch if the disk takes it for that of another
// branch too, as with Main and main. git then finds both in packed-refs, where the client has put them.
func revealCollidingBranch(root *os.Root, prefix string) error {
	if !ignoresCase(root) {
		return nil
	}
	read := readFromDisk(root)
	current := readHead(read, prefix)
	packed, _ := read(prefix + ".git/packed-refs") // without that file no names collide
	var isPacked, hasCollision bool
	for line := range strings.Lines(string(packed)) {
		commit, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if name == current.branch {
			isPacked = commit == current.commit
		} else if strings.EqualFold(name, current.branch) {
			hasCollision = true
		}
	}
	if !isPacked || !hasCollision {
		return nil
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	dir, base, err := disk.EnterParent(prefix + ".git/" + current.branch)
	if err == nil {
		err = dir.Remove(base, false)
	}
	if tree.IsGone(err) {
		return nil
	}
	return err
}

// ignoresCase reports whether the disk of a directory with a .git ignores case. Every workspace has a .git.
func ignoresCase(root *os.Root) bool {
	_, err := root.Lstat(".GIT")
	return err == nil
}

type collisionFinder struct {
	disk        *tree.Cursor
	ignoresCase bool
	listings    map[string][]string // the sorted names in each directory that was read
}

func newCollisionFinder(root *os.Root) *collisionFinder {
	return &collisionFinder{disk: tree.NewCursor(root), ignoresCase: ignoresCase(root), listings: map[string][]string{}}
}

// findCollidingName returns the name in other case that the disk has in place of name, or "". Names in .git
// never collide, since they are never written back.
func (t *collisionFinder) findCollidingName(name string) string {
	if !t.ignoresCase || tree.IsInGit(name) {
		return ""
	}
	parent := path.Dir(name)
	base := path.Base(name)
	listing := t.listDirectory(parent)
	if _, isListed := slices.BinarySearch(listing, base); isListed {
		return ""
	}
	i := slices.IndexFunc(listing, func(other string) bool { return strings.EqualFold(other, base) })
	if i < 0 {
		return ""
	}
	return path.Join(parent, listing[i])
}

func (t *collisionFinder) listDirectory(name string) []string {
	if listing, ok := t.listings[name]; ok {
		return listing
	}
	var listing []string
	if dir, err := t.disk.EnterDir(name); err == nil {
		listing, _ = dir.ListNames() // the next scan reports a directory that cannot be read
	}
	slices.Sort(listing)
	t.listings[name] = listing
	return listing
}
