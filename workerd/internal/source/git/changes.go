package git

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Changes are the files and links in which a checkout differs from an earlier one.
type Changes struct{ Written, Removed []string }

// writtenList is the file in the .git of PrepareChanges with the names that CheckOutChanges writes.
const writtenList = "weir-written"

// PrepareChanges is Prepare for a job that has a checkout of the commits base, without .git. It needs the same rights.
// If there are files to write, it creates the repository dir with only those, for CheckOutChanges.
// After any error but a *jobfault.Failure or an *outage.Error, a whole checkout may still succeed.
func (s *Source) PrepareChanges(ctx context.Context, r Request, base []string, dir string, log io.Writer) (changes Changes, _ error) {
	isSame := slices.Equal(base, r.Commits)
	if !isSame && (len(base) != 1 || len(r.Commits) != 1) {
		return changes, errors.New("a merge cannot be updated")
	}
	err := s.useTreeReader(ctx, r, log, func(t *treeReader, r Request) error {
		modules, err := t.readClone(ctx, r, func(c *clone) (_ []submodule, err error) {
			if c.lfsRefused {
				return nil, errIncomplete
			}
			if !isSame {
				changes, err = c.exportChanges(ctx, base[0], filepath.Join(dir, ".git"))
			}
			if err != nil {
				return nil, err
			}
			return c.listSubmodules(ctx, c.commits)
		})
		if err != nil {
			return err
		}
		return t.readSubmodules(ctx, r, modules, 0)
	})
	return changes, err
}

// CheckOutChanges is Checkout for the repository of PrepareChanges. It fails for a file in Git LFS, since that
// repository has none.
func (s *Source) CheckOutChanges(ctx context.Context, p Place) error {
	w := &worktree{Source: s, Place: p}
	said, ok, err := w.runProgram(ctx, nil, "sh", "-c", "exec git checkout-index -z --stdin <.git/"+writtenList)
	if err != nil || ok {
		return err
	}
	if file := unsmudgedFile.FindStringSubmatch(said); file != nil {
		return fmt.Errorf("%q is in Git LFS", file[1])
	}
	return fmt.Errorf("check out the changed files: %s", errorLine(said))
}

// exportChanges compares the clone's commit with base. The repository that it makes has an index with the files to
// write and with every .gitattributes, so git converts them just as in a whole checkout.
func (c *clone) exportChanges(ctx context.Context, base, gitDir string) (changes Changes, _ error) {
	entries, err := c.compareTrees(ctx, base, c.commits[0], "--")
	if err != nil {
		return changes, err
	}
	for _, e := range entries {
		switch {
		case affectsOtherFiles(e.oldMode+" ", e.name), affectsOtherFiles(e.mode+" ", e.name):
			return changes, fmt.Errorf("%q has changed", e.name)
		case e.isRemoved():
			changes.Removed = append(changes.Removed, e.name)
		default:
			changes.Written = append(changes.Written, e.name)
		}
	}
	if len(changes.Written) == 0 {
		return changes, nil
	}
	attributes, err := c.compareTrees(ctx, c.hashEmptyTree(), c.commits[0], "--", attributeFiles)
	if err == nil {
		err = c.exportEntries(ctx, append(slices.DeleteFunc(entries, diffEntry.isRemoved), attributes...), gitDir)
	}
	if err != nil {
		return changes, err
	}
	return changes, os.WriteFile(filepath.Join(gitDir, writtenList), []byte(strings.Join(changes.Written, "\x00")+"\x00"), 0o644)
}

// exportEntries makes a repository without commits, whose index has some files.
func (c *clone) exportEntries(ctx context.Context, entries []diffEntry, gitDir string) error {
	var hashes []string
	var index strings.Builder
	for _, e := range entries {
		hashes = append(hashes, e.hash)
		fmt.Fprintf(&index, "%s %s\t%s\x00", e.mode, e.hash, e.name)
	}
	if err := c.initRepository(ctx, c.url, gitDir); err != nil {
		return err
	}
	if err := c.packObjects(ctx, hashes, gitDir); err != nil {
		return err
	}
	input, err := c.tempInputFile(index.String())
	if err != nil {
		return err
	}
	defer input.Close()
	said, ok, err := c.runGit(ctx, command{dir: filepath.Dir(gitDir), stdin: input, env: []string{"GIT_DIR=" + gitDir}, args: []string{"update-index", "-z", "--index-info"}})
	if err == nil && (!ok || said != "") { // git only warns of a name that it refuses
		err = fmt.Errorf("list the changed files: %s", errorLine(said))
	}
	return err
}

func (c *clone) hashEmptyTree() string {
	object := []byte("tree 0\x00")
	if c.format == "sha256" {
		return fmt.Sprintf("%x", sha256.Sum256(object))
	}
	return fmt.Sprintf("%x", sha1.Sum(object))
}

// diffEntry is a file, link or submodule in which two trees differ.
type diffEntry struct{ oldMode, mode, hash, name string }

func (e diffEntry) isRemoved() bool { return e.mode == "000000" }

// compareTrees runs git diff-tree, which prints :OLDMODE MODE OLDHASH HASH STATUS and then the name of each entry.
func (c *clone) compareTrees(ctx context.Context, args ...string) ([]diffEntry, error) {
	// Both outputs share a pipe, and a warning must not end up inside an entry.
	const script = `exec git diff-tree -r -z --no-renames --ignore-submodules=none "$@" 2>/dev/null`
	var out diffOutput
	_, ok, err := c.runGit(ctx, command{program: "sh", dir: c.dir, env: []string{"GIT_DIR=" + c.bare}, log: &out, args: append([]string{"-c", script, "sh"}, args...)})
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("the cached clone cannot compare %s with %s", args[0], args[1])
	}
	var entries []diffEntry
	for rest := string(out); rest != ""; {
		parts := strings.SplitN(rest, "\x00", 3)
		fields := strings.Fields(strings.TrimPrefix(parts[0], ":"))
		if len(parts) != 3 || len(fields) != 5 {
			return nil, fmt.Errorf("git diff-tree has printed %.100q", rest)
		}
		entries = append(entries, diffEntry{oldMode: fields[0], mode: fields[1], hash: fields[3], name: parts[1]})
		rest = parts[2]
	}
	return entries, nil
}

// diffOutput holds the entries of some 100,000 files.
type diffOutput []byte

func (d *diffOutput) Write(p []byte) (int, error) {
	if len(*d)+len(p) > 16<<20 {
		return 0, errors.New("too many files have changed")
	}
	*d = append(*d, p...)
	return len(p), nil
}
