package git

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/gitaddress"
)

// Selection is a part of a checkout.
type Selection struct {
	Path    string   // a file or directory, clean and relative; ".": the whole checkout
	Exclude []string // names that are left out at any depth below Path
}

// Fingerprint returns a hash for each selection, without making a checkout. Selections with equal
// hashes have the same names, contents, modes and links once they are checked out; their times and
// .git may differ. It fetches missing commits, and its errors are like those of Prepare. If it cannot
// read the clone, it returns nil: Prepare repairs that.
func (s *Source) Fingerprint(ctx context.Context, r Request, selections []Selection, log io.Writer) ([]string, error) {
	_, err := gitaddress.Parse(r.URL)
	if err == nil {
		r.Commits, err = gitaddress.ParseCommits(r.Commits)
	}
	if err != nil {
		return nil, newFailure("%s", err)
	}
	list := &treeList{}
	for _, selection := range selections {
		h := &selectionHash{Selection: selection, sum: sha256.New()}
		// The address counts because it says where submodules and the files in Git LFS come from.
		fmt.Fprintf(h.sum, "1 %q %t %q %q\n", r.URL, s.lfs, selection.Path, selection.Exclude)
		if len(r.Commits) > 1 { // only a real merge obeys attributes and submodules, so its tree is not known yet
			fmt.Fprintf(h.sum, "merge %q\n", r.Commits)
		}
		list.hashes = append(list.hashes, h)
	}
	if len(r.Commits) == 1 {
		if err := s.listTree(ctx, r, list, log); errors.Is(err, errDamaged) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
	}
	sums := make([]string, len(selections))
	for i, h := range list.hashes {
		sums[i] = hex.EncodeToString(h.sum.Sum(nil))
	}
	return sums, nil
}

// listTree fetches a request's commit if necessary, and writes its entries to list.
func (s *Source) listTree(ctx context.Context, r Request, list *treeList, log io.Writer) error {
	c := s.cloneOf(r, log)
	if !c.existsOnDisk() {
		c = c.withoutHistory()
	}
	unlock, err := c.lockWithRetry(ctx, r, false)
	if errors.Is(err, errNoShallowFetch) {
		c = s.cloneOf(r, log)
		unlock, err = c.lockWithRetry(ctx, r, false)
	}
	if err != nil {
		return err
	}
	// Both outputs share a pipe, and a warning must not end up inside an entry.
	said, ok, err := c.runGit(ctx, command{program: "sh", dir: c.dir, env: []string{"GIT_DIR=" + c.bare}, log: list,
		args: []string{"-c", `exec git ls-tree -r -z "$0" 2>/dev/null`, c.commits[0]}})
	unlock()
	if err == nil && (!ok || len(list.rest) > 0) {
		err = fmt.Errorf("%w: %q", errDamaged, errorLine(said))
	}
	if c.fetched {
		if e := s.pruneToLimit(ctx); e != nil && ctx.Err() == nil {
			s.log.Warn("could not prune git clones", "error", e)
		}
	}
	return err
}

// treeList reads the output of git ls-tree -r -z: entries of the form MODE TYPE HASH, a tab and PATH.
type treeList struct {
	hashes []*selectionHash
	rest   []byte // an incomplete entry
}

// maxEntryBytes is far beyond the longest path that can be checked out.
const maxEntryBytes = 1 << 20

func (l *treeList) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	end := bytes.LastIndexByte(l.rest, 0) + 1
	for entry := range strings.SplitSeq(string(l.rest[:end]), "\x00") {
		if _, name, ok := strings.Cut(entry, "\t"); ok {
			always := affectsOtherFiles(entry, name)
			for _, h := range l.hashes {
				if h.visitPath(name) || always {
					_, _ = io.WriteString(h.sum, entry+"\x00") // never fails
				}
			}
		}
	}
	if l.rest = slices.Delete(l.rest, 0, end); len(l.rest) > maxEntryBytes {
		return 0, newFailure("the repository has a path of more than %d bytes", maxEntryBytes)
	}
	return len(p), nil
}

// affectsOtherFiles reports whether an entry decides how other paths are checked out. It then counts
// for every selection. A submodule's commit stands for all its files.
func affectsOtherFiles(entry, name string) bool {
	return strings.HasPrefix(entry, "160000 ") || name == ".gitmodules" || name == ".lfsconfig" || path.Base(name) == ".gitattributes"
}

// selectionHash is the fingerprint of a selection, while the tree is read.
type selectionHash struct {
	Selection
	sum  hash.Hash
	dirs []string // the directories, below Path, that lead to the previous entry
}

// visitPath reports whether a path belongs to the selection. It hashes the directories that
// lead there, because one that has only excluded files still exists.
func (h *selectionHash) visitPath(name string) bool {
	if h.Path != "." {
		rest, ok := strings.CutPrefix(name, h.Path)
		if !ok || rest == "" || rest[0] != '/' {
			return ok && rest == ""
		}
		name = rest[1:]
	}
	if len(h.Exclude) == 0 {
		return true
	}
	for depth, dir := 0, "."; ; depth++ {
		if depth >= len(h.dirs) || h.dirs[depth] != dir {
			h.dirs = append(h.dirs[:depth], dir)
			fmt.Fprintf(h.sum, "directory %d %s\x00", depth, dir)
		}
		part, rest, isDir := strings.Cut(name, "/")
		if excluded := slices.Contains(h.Exclude, part); excluded || !isDir {
			return !excluded
		}
		dir, name = part, rest
	}
}
