package git

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Git LFS stores large files outside a repository, which only has a pointer to each. The worker
// fetches the files of a job's commits into its clone and copies them to the checkout. There,
// git's filters replace the pointers, as in any clone.

// LFSRule says when a checkout may keep the pointer of a file that .lfsconfig does not exclude.
type LFSRule int

const (
	// NeedsLFSFiles allows no such pointer.
	NeedsLFSFiles LFSRule = iota
	// TriesLFSFiles keeps the pointers of the files that the worker cannot get at its first try. It is for OCluster's
	// jobs, which get only pointers from OCluster too, and whose repositories belong to strangers.
	TriesLFSFiles
)

// lfsObjects is the directory of Git LFS files in a repository. The files are named by their
// hashes.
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

// fetchLFS fetches the commits' files from Git LFS. The clone is locked. If the server refuses
// a file, it only logs why: the checkout fails if git needs that file, and only git knows whether it does.
func (c *clone) fetchLFS(ctx context.Context, rule LFSRule) error {
	uses, err := c.usesLFS(ctx)
	if err != nil || !uses {
		return err
	}
	if !c.lfs && rule == NeedsLFSFiles {
		return c.refusePointers(ctx)
	}
	if !c.lfs {
		_, err := fmt.Fprintf(c.out,
			"Warning: %s keeps files in Git LFS, but git-lfs is not installed on this worker: "+
				"the checkout has pointer files instead\n", c.url)
		return err
	}
	c.lfsFiles = map[string]bool{}
	for _, commit := range c.commits { // each commit has its own .lfsconfig
		err := c.fetchLFSOf(ctx, commit)
		_, isRefused := errors.AsType[*jobfault.Failure](err)
		_, isAway := errors.AsType[*outage.Error](err)
		if isRefused || (isAway && rule == TriesLFSFiles) {
			c.lfsRefused = true
			_, err = fmt.Fprintf(c.out, "Could not fetch all Git LFS files of %s: %s\n", c.url, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *clone) fetchLFSOf(ctx context.Context, commit string) error {
	config, err := c.readLFSConfig(ctx, commit)
	if err != nil {
		return err
	}
	selection := []string{"--include=" + config["lfs.fetchinclude"], "--exclude=" + config["lfs.fetchexclude"]}
	lacking, err := c.listLFSFiles(ctx, commit, selection)
	if err != nil || lacking == 0 {
		return err
	}
	cmd := command{dir: c.bare, ssh: usesSSH(c.url), env: []string{"GIT_DIR=" + c.bare},
		args: slices.Concat([]string{"lfs", "fetch"}, selection, []string{"origin", commit}),
		// few retries, since the worker also retries
		settings: []string{"remote.origin.url=" + c.url, "lfs.transfer.maxretries=2"}}
	if server := cmp.Or(config["lfs.url"], config["remote.origin.lfsurl"]); server != "" {
		if server, err = checkNamedAddress(server); err != nil {
			return newFailure("the server in .lfsconfig: %s", err)
		}
		if usesSSH(server) && c.rights != workerRights && !isSameServer(c.url, server) {
			return newFailure("the server in .lfsconfig cannot be read: %s", c.refuseSSH(ctx))
		}
		cmd.ssh = cmd.ssh || usesSSH(server)
		cmd.settings = append(cmd.settings, "lfs.url="+server)
	}
	if _, err := fmt.Fprintf(c.out, logtext.Fetching+"Git LFS files of %s: %d\n", c.url, lacking); err != nil {
		return err
	}
	if err := c.forgetLFSLogins(ctx); err != nil {
		return err
	}
	if cmd.trace, err = c.newTraceFile(); err != nil {
		return err
	}
	defer closeTraceFile(cmd.trace)
	cmd.env = append(cmd.env, "GIT_TRACE="+nameTraceFile(cmd.trace))
	c.fetched = true
	output, ok, err := c.runWatched(ctx, cmd, c.lfsServerName(), "lfs")
	if err != nil {
		return err
	}
	if !ok {
		return c.diagnoseLFS(output, cmd.trace)
	}
	c.recordSuccess(c.lfsServerName())
	return nil
}

func (c *clone) lfsServerName() string { return "Git LFS server of " + c.url }

// forgetLFSLogins removes the git-lfs settings that record that a server requires a login. After a
// single 401, git-lfs would never again try without one.
func (c *clone) forgetLFSLogins(ctx context.Context) error {
	keys, found, err := c.readGitOutput(ctx, "config", "--local", "--name-only", "--get-regexp", `^lfs\..*\.access$`)
	for key := range strings.FieldsSeq(keys) {
		if found && err == nil {
			// may fail if another job has already removed the setting
			_, _, err = c.runInClone(ctx, "config", "--local", "--unset-all", key)
		}
	}
	return err
}

// usesLFS reports whether the commits have the attribute that git lfs track writes.
func (c *clone) usesLFS(ctx context.Context) (bool, error) {
	const attributes = ":(glob)**/.gitattributes"
	for _, commit := range c.commits {
		// Compare with a commit that is known not to use LFS. A search reads every tree, but a
		// comparison reads only the trees that differ.
		if known := c.recall().withoutLFS; known != "" {
			if _, same, err := c.runInClone(ctx, "diff-tree", "--quiet", "-r", known, commit, "--", attributes); err != nil {
				return false, err
			} else if same {
				c.remember(func(m *memo) { m.withoutLFS = commit })
				continue
			}
		}
		output, uses, err := c.runInClone(ctx, "grep", "--quiet", "--fixed-strings", "-e", "filter=lfs", commit, "--", attributes)
		if err != nil || uses {
			return uses, err
		}
		if output == "" { // the search did not fail
			c.remember(func(m *memo) { m.withoutLFS = commit })
		}
	}
	return false, nil
}

// listLFSFiles adds a commit's LFS files to c.lfsFiles, and returns how many of them the clone does
// not have.
func (c *clone) listLFSFiles(ctx context.Context, commit string, selection []string) (lacking int, err error) {
	list := lfsList{hashes: map[string]bool{}}
	output, ok, err := c.runGit(ctx, command{dir: c.bare, log: &list, env: []string{"GIT_DIR=" + c.bare},
		args: slices.Concat([]string{"lfs", "ls-files", "--long"}, selection, []string{commit})})
	if err == nil && !ok {
		err = fmt.Errorf("list the Git LFS files of %s: %s", c.url, errorLine(output))
	}
	for hash := range list.hashes {
		c.lfsFiles[hash] = true
		if _, err := os.Stat(lfsFile(c.bare, hash)); err != nil {
			lacking++
		}
	}
	return lacking, err
}

// readLFSConfig reads a commit's .lfsconfig, which may name another server and exclude files.
func (c *clone) readLFSConfig(ctx context.Context, commit string) (map[string]string, error) {
	text, ok, err := c.readGitOutput(ctx, "config", "--blob", commit+":.lfsconfig", "--null", "--list")
	if err != nil || !ok {
		return nil, err
	}
	config := map[string]string{}
	for entry := range strings.SplitSeq(text, "\x00") {
		key, value, _ := strings.Cut(entry, "\n")
		config[key] = value
	}
	return config, nil
}

// exportLFS copies the LFS files to the repository at gitDir. It makes no hard links, because the
// job's user will own the files.
func (c *clone) exportLFS(gitDir string) error {
	for hash := range c.lfsFiles {
		if err := copyLFSFile(c.bare, gitDir, hash); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("copy Git LFS files to the checkout: %w", err)
		}
	}
	return nil
}

// copyLFSFile copies one LFS file between repositories, and verifies its hash. A crash may have
// damaged the file, and git-lfs would not notice.
func copyLFSFile(from, to, hash string) error {
	in, err := os.Open(lfsFile(from, hash))
	if err != nil {
		return err
	}
	defer in.Close()
	if err := os.MkdirAll(filepath.Dir(lfsFile(to, hash)), 0o755); err != nil {
		return err
	}
	out, err := os.OpenFile(lfsFile(to, hash), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	sum := sha256.New()
	if _, err = io.Copy(io.MultiWriter(out, sum), in); err == nil && hex.EncodeToString(sum.Sum(nil)) != hash {
		err = fmt.Errorf("%w: file %s does not match its hash", errDamaged, hash)
	}
	return errors.Join(err, out.Close())
}

// lfsFilters make git replace pointers by their files. Programs of the job
// use the filters of their own machine or image.
var lfsFilters = []string{
	"filter.lfs.clean=git-lfs clean -- %f",
	"filter.lfs.smudge=git-lfs smudge -- %f",
	"filter.lfs.process=git-lfs filter-process",
	"filter.lfs.required=true",
	"lfs.url=file:///files-that-the-worker-has-fetched", // a dummy URL, so that git-lfs contacts no server
	"lfs.transfer.maxretries=1",
}

// unsmudgedFile matches git's message for a missing file.
var unsmudgedFile = lazyregexp.New(`fatal: (.*): smudge filter lfs failed`)
