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
	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

// Selection is a part of a checkout.
type Selection struct {
	Path    string   // a file or directory, clean and relative; ".": the whole checkout
	Exclude []string // names that are left out at any depth below Path
}

// Fingerprint returns a hash for each selection, without making a checkout. Selections with equal
// hashes have the same names, contents, modes and links once they are checked out; their times and
// .git may differ. It fetches missing commits, and its errors are like those of Prepare. If it cannot
// read the clone, or the job cannot fetch a submodule or a file in Git LFS, it returns nil: Prepare then
// repairs the clone, or reports what is missing.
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
		if r.NoSubmodules {
			fmt.Fprintln(h.sum, "no submodules")
		}
		list.hashes = append(list.hashes, h)
	}
	closeLogin, err := s.openLogin(&r)
	if err != nil {
		return nil, err
	}
	defer closeLogin()
	reader := &treeReader{Source: s, log: log}
	err = reader.readSource(ctx, r, list, 0)
	if reader.fetched {
		if e := s.pruneToLimit(ctx); e != nil && ctx.Err() == nil {
			s.log.Warn("could not prune git clones", "error", e)
		}
	}
	if errors.Is(err, errDamaged) || errors.Is(err, errIncomplete) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	sums := make([]string, len(selections))
	for i, h := range list.hashes {
		sums[i] = hex.EncodeToString(h.sum.Sum(nil))
	}
	return sums, nil
}

// errIncomplete means that a job cannot fetch a part of its source. Only a checkout shows whether it needs it.
var errIncomplete = errors.New("a part of the source cannot be fetched")

// treeReader reads a source without making a checkout.
type treeReader struct {
	*Source
	log     io.Writer
	modules int  // submodules so far
	fetched bool // the cache may have grown
}

// readSource writes the entries of a single commit to list, which is nil for a submodule. A fingerprint finds what
// other jobs have made of the files. So readSource also fetches all that a checkout would, with this job's rights.
func (t *treeReader) readSource(ctx context.Context, r Request, list *treeList, depth int) error {
	modules, err := t.readRepository(ctx, r, list)
	if err != nil || r.NoSubmodules {
		return err
	}
	for _, m := range modules {
		url, err := m.resolveURL(r.URL)
		t.modules++
		if err != nil || t.modules > maxModules || depth >= maxDepth {
			return errIncomplete
		}
		err = t.readSource(ctx, Request{URL: url, Commits: m.commits, Bare: true, Client: r.Client, login: r.login}, nil, depth+1)
		if _, refused := errors.AsType[*jobfault.Failure](err); refused {
			return errIncomplete
		} else if err != nil {
			return err
		}
	}
	return nil
}

// readRepository is readSource for one repository. It returns the submodules that are still to be read.
func (t *treeReader) readRepository(ctx context.Context, r Request, list *treeList) ([]submodule, error) {
	c, unlock, err := t.lockClone(ctx, r, false, t.log)
	if err != nil {
		return nil, err
	}
	defer unlock()
	t.fetched = t.fetched || c.fetched
	switch {
	case list != nil && len(list.hashes) == 0:
		return nil, nil // no file is needed
	case c.lfsRefused:
		return nil, errIncomplete
	case list == nil || len(r.Commits) > 1:
		return c.listSubmodules(ctx, c.commits)
	}
	// Both outputs share a pipe, and a warning must not end up inside an entry.
	said, ok, err := c.runGit(ctx, command{program: "sh", dir: c.dir, env: []string{"GIT_DIR=" + c.bare}, log: list,
		args: []string{"-c", `exec git ls-tree -r -z "$0" 2>/dev/null`, c.commits[0]}})
	if err == nil && (!ok || len(list.rest) > 0) {
		err = fmt.Errorf("%w: %q", errDamaged, errorLine(said))
	}
	if err != nil || !list.hasSubmodules {
		return nil, err
	}
	return c.listSubmodules(ctx, c.commits)
}

// treeList reads the output of git ls-tree -r -z: entries of the form MODE TYPE HASH, a tab and PATH.
type treeList struct {
	hashes []*selectionHash
	rest   []byte // an incomplete entry

	hasSubmodules bool
}

// maxEntryBytes is far beyond the longest path that can be checked out.
const maxEntryBytes = 1 << 20

func (l *treeList) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	end := bytes.LastIndexByte(l.rest, 0) + 1
	for entry := range strings.SplitSeq(string(l.rest[:end]), "\x00") {
		if _, name, ok := strings.Cut(entry, "\t"); ok {
			l.hasSubmodules = l.hasSubmodules || name == ".gitmodules"
			always := affectsOtherFiles(entry, name)
			for _, h := range l.hashes {
				if h.visitPath(name) || always {
					_, _ = io.WriteString(h.sum, entry+"\x00") // never fails
				}
			}
		}
	}
	l.rest = slices.Delete(l.rest, 0, end)
	if len(l.rest) > maxEntryBytes {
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
