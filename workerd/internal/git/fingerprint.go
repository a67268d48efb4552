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

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// Selection is a part of a checkout.
type Selection struct {
	Path    string   // a clean, relative path of a file or directory; "." for the whole checkout
	Exclude []string // names that are left out at any depth below Path
}

// Fingerprints identify a checkout and parts of it. The zero value means that only a checkout can tell what they contain.
type Fingerprints struct {
	Selections []string
	// Checkout is equal for requests that get the same files from the same clones, and that have proved their
	// access to all of these. It is "" if no selection was asked for.
	Checkout string
	// ProvenClones are the clones to which the request has proved its access.
	ProvenClones []string
}

// Fingerprint returns a hash for each selection, without making a checkout. Selections with equal
// hashes have the same names, contents, modes and links when checked out; their times and .git may
// differ. It fetches missing commits, and its errors are like those of Prepare.
//
// It returns no hashes and no error if the clone is damaged, or if the job cannot fetch a submodule or a
// Git LFS file. A later call of Prepare then repairs the clone, or reports what is missing.
func (s *Source) Fingerprint(ctx context.Context, r Request, selections []Selection, log io.Writer) (found Fingerprints, err error) {
	_, err = gitaddress.Parse(r.URL)
	if err == nil {
		r.Commits, err = gitaddress.ParseCommits(r.Commits)
	}
	if err != nil {
		return found, newFailure("%s", err)
	}
	defer s.blameBrokenGit(ctx, &err)
	list := &treeList{}
	for _, selection := range selections {
		h := &selectionHash{Selection: selection, sum: sha256.New()}
		// Hash the URL too, because it determines where submodules and Git LFS files come from.
		h.sum.Write(stablefmt.Appendf(nil, "1 %q %t %q %q\n", r.URL, s.lfs, selection.Path, selection.Exclude))
		if len(r.Commits) > 1 {
			// Hash the commits of a merge instead of its tree. The tree is not known yet, because
			// only a real merge takes attributes and submodules into account.
			h.sum.Write(stablefmt.Appendf(nil, "merge %q\n", r.Commits))
		}
		if r.NoSubmodules {
			fmt.Fprintln(h.sum, "no submodules")
		}
		list.hashes = append(list.hashes, h)
	}
	closeLogin, err := s.openLogin(&r)
	if err != nil {
		return found, err
	}
	defer closeLogin()
	reader := &treeReader{Source: s, log: log}
	err = reader.readSource(ctx, r, list, 0)
	s.pruneAfterFetch(ctx, reader.grown)
	if errors.Is(err, errDamaged) || errors.Is(err, errIncomplete) {
		return found, nil
	} else if err != nil {
		return found, err
	}
	found.ProvenClones = reader.clones
	found.Selections = make([]string, len(selections))
	for i, h := range list.hashes {
		found.Selections[i] = hex.EncodeToString(h.sum.Sum(nil))
	}
	if len(selections) > 0 {
		found.Checkout = fmt.Sprintf("%x", sha256.Sum256(stablefmt.Appendf(nil, "%q %t %q", r.Commits, r.NoSubmodules, reader.clones)))
	}
	return found, nil
}

// errIncomplete means that a job cannot fetch a part of its source. Only a real checkout shows
// whether the job needs that part.
var errIncomplete = errors.New("a part of the source cannot be fetched")

// treeReader reads a source without making a checkout.
type treeReader struct {
	*Source
	log     io.Writer
	modules int      // number of submodules seen so far
	clones  []string // the directories of the clones that were read
	grown   []string // the clones into which something was fetched
}

// readSource writes the tree entries of a single commit to list, which is nil for a submodule. It
// also fetches everything that a checkout would, with this job's credentials. That proves that the
// job may read the files, because a fingerprint gives it access to what other jobs have built from
// them.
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
		err = t.readSource(ctx, Request{URL: url, Commits: m.commits, Bare: true, LFS: r.LFS, Client: r.Client, login: r.login}, nil, depth+1)
		if _, refused := errors.AsType[*jobfault.Failure](err); refused {
			return errIncomplete
		} else if err != nil {
			return err
		}
	}
	return nil
}

// readRepository does the work of readSource for one repository. It returns the submodules that
// remain to be read.
func (t *treeReader) readRepository(ctx context.Context, r Request, list *treeList) ([]submodule, error) {
	c, unlock, err := t.lockClone(ctx, r, false, t.log)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if c.fetched {
		t.grown = append(t.grown, c.bare)
	}
	t.clones = append(t.clones, c.bare)
	switch {
	case list != nil && len(list.hashes) == 0:
		return nil, nil // no file is needed
	case c.lfsRefused:
		return nil, errIncomplete
	case list == nil || len(r.Commits) > 1:
		return c.listSubmodules(ctx, c.commits)
	}
	// Discard git's standard error. It shares a pipe with standard output, so a warning could end
	// up inside an entry.
	output, ok, err := c.runGit(ctx, command{program: "sh", dir: c.dir, env: []string{"GIT_DIR=" + c.bare}, log: list,
		args: []string{"-c", `exec git ls-tree -r -z "$0" 2>/dev/null`, c.commits[0]}})
	if err == nil && (!ok || len(list.rest) > 0) {
		err = fmt.Errorf("%w: %q", errDamaged, errorLine(output))
	}
	if err != nil || !list.hasSubmodules {
		return nil, err
	}
	return c.listSubmodules(ctx, c.commits)
}

// treeList reads the output of git ls-tree -r -z: entries of the form MODE TYPE HASH, a tab and PATH.
type treeList struct {
	hashes []*selectionHash
	rest   []byte // the start of an entry whose end has not been written yet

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

// affectsOtherFiles reports whether a tree entry can change how other paths are checked out. Such
// an entry is hashed into every selection. That includes a submodule's commit, which stands for all
// the submodule's files.
func affectsOtherFiles(entry, name string) bool {
	isSubmodule := strings.HasPrefix(entry, "160000 ")
	isSettings := name == ".gitmodules" || name == ".lfsconfig" || path.Base(name) == ".gitattributes"
	return isSubmodule || isSettings
}

// selectionHash accumulates the fingerprint of one selection while the tree is read.
type selectionHash struct {
	Selection
	sum  hash.Hash
	dirs []string // the directories, below Path, that lead to the previous entry
}

// visitPath reports whether a path belongs to the selection. It also hashes the path's parent
// directories, because a directory still exists in the checkout when all its files are excluded.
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
		dir = part
		name = rest
	}
}
