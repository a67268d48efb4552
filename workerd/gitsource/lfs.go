package gitsource

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Git LFS stores large files outside a repository, which only has a pointer to each. The worker
// fetches the files of a job's commits into its clone and copies them to the checkout. There,
// the job's user replaces the pointers.

// lfsObjects is the directory of these files in a repository. Their names are their hashes.
const lfsObjects = "lfs/objects"

func lfsFile(gitDir, hash string) string {
	return filepath.Join(gitDir, lfsObjects, hash[:2], hash[2:4], hash)
}

// lfsList reads the output of git lfs ls-files: each line begins with a hash.
type lfsList struct {
	hashes map[string]bool
	rest   []byte
}

func (l *lfsList) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, whole := bytes.Cut(l.rest, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		if hash, _, _ := strings.Cut(string(line), " "); len(hash) == 64 && isHash(hash) {
			l.hashes[hash] = true
		}
		l.rest = rest
	}
}

// fetchLFS fetches the commits' files from Git LFS. The clone is locked. If the server is
// unavailable, it returns an *outage.Error. Files that the server does not have stay pointers.
func (c *clone) fetchLFS(ctx context.Context) error {
	uses, err := c.usesLFS(ctx)
	if err != nil || !uses {
		return err
	}
	if !c.lfs {
		_, err := fmt.Fprintf(c.out, "Warning: %s keeps files in Git LFS, but git-lfs is not installed on this worker: the checkout has pointer files instead\n", c.url)
		return err
	}
	if c.files, err = c.lfsFiles(ctx); err != nil || len(c.lacksLFS()) == 0 {
		return err
	}
	if _, err := fmt.Fprintf(c.out, "Fetching Git LFS files of %s: %d\n", c.url, len(c.lacksLFS())); err != nil {
		return err
	}
	args, err := c.lfsSettings(ctx)
	if refused, ok := errors.AsType[*Failure](err); ok { // the job may not need the files
		_, err := fmt.Fprintf(c.out, "Warning: Git LFS files are not fetched, and the checkout has pointer files instead: %s\n", refused)
		return err
	}
	if err != nil {
		return err
	}
	c.fetched = true
	said, ok, err := c.git(ctx, command{dir: c.bare, ssh: bySSH(c.url), args: append(append(args, "lfs", "fetch", "origin"), c.commits...)})
	if err != nil || ok {
		return err
	}
	if err := c.answers(ctx); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.out, "%s\nWarning: %d Git LFS files could not be fetched: the checkout has pointer files instead\n", strings.TrimSpace(said), len(c.lacksLFS()))
	return err
}

// usesLFS reports whether the commits have the attribute that git lfs track writes.
func (c *clone) usesLFS(ctx context.Context) (uses bool, err error) {
	args := append([]string{"grep", "--quiet", "--fixed-strings", "-e", "filter=lfs"}, c.commits...)
	_, uses, err = c.in(ctx, append(args, "--", ":(glob)**/.gitattributes")...)
	return uses, err
}

// lfsFiles returns the hashes of the commits' files.
func (c *clone) lfsFiles(ctx context.Context) (map[string]bool, error) {
	list := lfsList{hashes: map[string]bool{}}
	for _, commit := range c.commits {
		said, ok, err := c.git(ctx, command{dir: c.bare, log: &list, args: []string{"lfs", "ls-files", "--long", commit}})
		if err == nil && !ok {
			err = fmt.Errorf("list what %s keeps in Git LFS: %s", c.url, lastWords(said))
		}
		if err != nil {
			return nil, err
		}
	}
	return list.hashes, nil
}

// lacksLFS returns the hashes of files that the clone does not have.
func (c *clone) lacksLFS() (hashes []string) {
	for hash := range c.files {
		if _, err := os.Stat(lfsFile(c.bare, hash)); err != nil {
			hashes = append(hashes, hash)
		}
	}
	return hashes
}

// lfsSettings returns the settings for the LFS server. A repository may name another server in
// its .lfsconfig, and exclude files. A *Failure means that this address is not allowed.
func (c *clone) lfsSettings(ctx context.Context) ([]string, error) {
	args := []string{"-c", "remote.origin.url=" + c.url}
	for _, key := range []string{"lfs.url", "lfs.fetchinclude", "lfs.fetchexclude"} {
		value, ok, err := c.read(ctx, "config", "--blob", c.commits[0]+":.lfsconfig", "--get", key)
		if err != nil {
			return nil, err
		}
		if value = strings.TrimSpace(value); !ok || value == "" {
			continue
		}
		if key == "lfs.url" {
			if value, err = checkNamedAddress(value); err != nil {
				return nil, failure("lfs.url in .lfsconfig: %s", err)
			}
		}
		args = append(args, "-c", key+"="+value)
	}
	return args, nil
}

// exportLFS copies the files to a new repository. It makes no links, because the job's user
// will own the files.
func (c *clone) exportLFS(gitDir string) error {
	for hash := range c.files {
		if err := copyFile(lfsFile(c.bare, hash), lfsFile(gitDir, hash)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("copy files of Git LFS to the checkout: %w", err)
		}
	}
	return nil
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// lfsFilters make git replace pointers by their files. Programs of the job use the filters of
// their own machine or image.
var lfsFilters = []string{
	"filter.lfs.clean=git-lfs clean -- %f",
	"filter.lfs.smudge=git-lfs smudge -- %f",
	"filter.lfs.process=git-lfs filter-process",
}

// placeLFS replaces pointers by their files, in submodules too. It fetches nothing.
func (w *worktree) placeLFS(ctx context.Context) error {
	if !w.lfs {
		return nil
	}
	args := []string{}
	for _, setting := range lfsFilters {
		args = append(args, "-c", setting)
	}
	for _, what := range [][]string{{"lfs", "checkout"}, {"submodule", "--quiet", "foreach", "--recursive", "if [ -d \"$(git rev-parse --git-dir)/lfs\" ]; then git lfs checkout; fi"}} {
		dir := filepath.Join(w.Dir, ".git", "lfs")
		if what[0] == "submodule" {
			dir = filepath.Join(w.Dir, ".git", "modules")
		}
		if _, err := os.Lstat(dir); err != nil {
			continue
		}
		said, ok, err := w.in(ctx, nil, append(args, what...)...)
		if err != nil {
			return err
		}
		if !ok {
			return w.failed(said, "check out files of Git LFS")
		}
	}
	return nil
}
