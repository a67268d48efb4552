package git

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// The worker keeps bare clones, which its jobs share. A job first checks under the shared lock whether the
// clone has all that it needs. Only if something is missing, or the clone must be repacked or rebuilt, does it
// take the exclusive lock. It then checks again, since another job may have fetched meanwhile.
//
// A clone value belongs to one job: jobs share the directory, but not these fields.

// clone is the bare clone of one repository. Its lock is shared to read it, and exclusive to
// change it.
type clone struct {
	*Source
	url    string
	format string    // hash format
	bare   string    // the clone's directory
	out    io.Writer // log of the current job

	rights    rights            // whose credentials fetch the clone
	ownAccess *access           // set by prepareAccess; nil: use the worker's access
	loginHash [sha256.Size]byte // of the job's own credentials, if the clone uses them

	shallow       bool // the clone's commits have no history
	fetched       bool // a fetch ran, so the clone may have grown
	admitted      bool // a fetch of commits succeeded, so the job may read the repository
	stalls        int  // number of requests to which the server sent nothing for too long
	brokenFetches int  // number of fetches that the server interrupted

	commits     []string        // requested commits, with tags resolved
	ancestry    ancestry        // the commits that a checkout without history gets; nil for other checkouts
	serverRefs  []ref           // the server's branches and tags, as far as the job needs them
	omittedRefs []string        // refs that are not fetched; see omitCaseConflicts
	head        string          // the server's default branch, as refs/heads/NAME; may be empty
	lfsFiles    map[string]bool // hashes of the commits' files in Git LFS
	lfsRefused  bool            // the server refused some of the LFS files

	hasWaitedForLFS bool      // the wait for the LFS server is over, so an unclear failure counts as a refusal
	queuedAt        time.Time // when the job began to queue for the lock; zero: it fetches even if another job's fetch has failed
}

var unsafeNameChars = lazyregexp.New(`[^A-Za-z0-9_.]+`)

// cloneOf returns the clone for a request. Its name combines the repository's name, for readability,
// with a hash of the whole address and of whose credentials fetch it, for uniqueness.
func (s *Source) cloneOf(r Request, log io.Writer) *clone {
	format := "sha1"
	if len(r.Commits[0]) == 64 {
		format = "sha256"
	}
	name := "repository"
	if u, err := url.Parse(r.URL); err == nil {
		name = strings.Trim(unsafeNameChars.ReplaceAllString(strings.TrimSuffix(filepath.Base(u.Path), ".git"), "-"), "-.")
	}
	rights, owner := s.chooseRights(r)
	sum := sha256.Sum256([]byte(format + owner + " " + r.URL))
	return &clone{Source: s, url: r.URL, format: format, out: log, rights: rights,
		bare: filepath.Join(s.dir, fmt.Sprintf("%.40s-%x.git", name, sum[:12]))}
}

func (c *clone) existsOnDisk() bool {
	_, err := os.Stat(c.bare)
	return err == nil
}

// lockUpToDate locks the clone and ensures that it has all commits and refs that the checkout needs.
func (c *clone) lockUpToDate(ctx context.Context, r Request, rebuild bool) (unlock func(), err error) {
	if err := c.listServerRefs(ctx, r); err != nil {
		return nil, err
	}
	if !rebuild {
		unlock, err := c.lock(ctx, osfile.Shared)
		if err != nil {
			return nil, err
		}
		lacking, err := c.refspecsToFetch(ctx, r)
		if err == nil && len(lacking) == 0 && !c.needsRepack() {
			c.metrics.hits.Inc()
			return unlock, nil
		}
		unlock()
		if err != nil {
			return nil, err
		}
	}
	unlock, err = c.lock(ctx, osfile.Exclusive)
	if err != nil {
		return nil, err
	}
	if err = c.repairAndFetch(ctx, r, rebuild); err == nil {
		err = c.tidyPacks(ctx)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// lock takes the clone's lock. The modification time of the lock file says when the clone was
// last used.
func (c *clone) lock(ctx context.Context, how int) (unlock func(), err error) {
	defer outage.BeginQueuing(ctx)()
	path := lockFileOf(c.bare)
	// The file's lock is polled, so a fetch would starve while readers overlap. Whoever waits for it
	// therefore keeps later jobs out.
	logWait := sync.OnceValue(c.logLockWait)
	leaveGate, err := c.enterGate(ctx, logWait)
	if err != nil {
		return nil, err
	}
	unlock, err = osfile.Lock(ctx, path, how, logWait)
	leaveGate()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	if err := os.Chtimes(path, now, now); err != nil {
		unlock()
		return nil, fmt.Errorf("note use of clone: %w", err)
	}
	return unlock, nil
}

// gateNoticeDelay is how long a job waits at a clone's gate before its log says so.
const gateNoticeDelay = time.Second

// enterGate takes the clone's gate, a lock in this process that a job holds while it waits for the lock file.
// It calls logWait if that takes longer than gateNoticeDelay.
func (c *clone) enterGate(ctx context.Context, logWait func() error) (leave func(), err error) {
	brief, cancel := context.WithTimeout(ctx, gateNoticeDelay)
	defer cancel()
	leave, err = c.gates.Lock(brief, c.bare)
	if err == nil {
		return leave, nil
	}
	if err := logWait(); err != nil {
		return nil, err
	}
	return c.gates.Lock(ctx, c.bare)
}

func (c *clone) logLockWait() error {
	_, err := fmt.Fprintf(c.out, "Waiting for another job to finish fetching %s\n", c.url)
	return err
}

// repairAndFetch repairs the clone and fetches what is missing. The lock is exclusive.
func (c *clone) repairAndFetch(ctx context.Context, r Request, rebuild bool) error {
	if rebuild {
		if err := os.RemoveAll(c.bare); err != nil {
			return fmt.Errorf("remove damaged clone: %w", err)
		}
	}
	if err := c.ensureCreated(ctx); err != nil {
		return err
	}
	if err := c.migrateRefs(ctx); err != nil {
		return err
	}
	lacking, err := c.refspecsToFetch(ctx, r)
	if err != nil || len(lacking) == 0 {
		return err
	}
	if !c.queuedAt.IsZero() && c.recall().unavailableAt.After(c.queuedAt) {
		return errOtherFetchFailed
	}
	if _, err := fmt.Fprintf(c.out, logtext.Fetching+"%s\n", c.url); err != nil {
		return err
	}
	c.fetched = true
	began := time.Now()
	err = c.fetchCommits(ctx, r, lacking)
	c.metrics.observeFetch(time.Since(began), err)
	c.admitted = err == nil
	if isUnavailable(err) {
		c.remember(func(m *memo) { m.unavailableAt = time.Now() })
	}
	if err != nil || !slices.Contains(lacking, allTags) {
		return err
	}
	return c.packRefs(ctx)
}

// partialSuffix marks a clone that is being created.
const partialSuffix = ".new"

// ensureCreated creates a missing clone, or removes the git lock files that a crash has left. The lock
// is exclusive, so no git process can own them.
func (c *clone) ensureCreated(ctx context.Context) error {
	if _, err := os.Stat(c.bare); err == nil {
		return c.removeStaleFiles()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("open clone: %w", err)
	}
	made := c.bare + partialSuffix
	if err := os.RemoveAll(made); err != nil {
		return fmt.Errorf("remove incomplete clone: %w", err)
	}
	output, ok, err := c.runGit(ctx, command{dir: c.dir, args: c.initArgs(c.chooseRefFormat(), "--bare", "--", made)})
	if err == nil && !ok {
		err = errors.New(errorLine(output))
	}
	if err == nil && c.rights.isWorkers() {
		err = os.WriteFile(filepath.Join(made, publicMark), nil, 0o600)
	}
	if err == nil {
		err = os.Rename(made, c.bare)
	}
	if err != nil {
		return fmt.Errorf("make clone of %s: %w", c.url, err)
	}
	return nil
}

var (
	looseObjects = lazyregexp.New(`^objects/[0-9a-f]{2}$`)
	// stalePackFile matches the temporary files of git fetch and git repack.
	stalePackFile = lazyregexp.New(`^objects/(.*/)?(tmp_.*|\.tmp-.*|.*\.keep)$`)
)

func (c *clone) removeStaleFiles() error {
	return filepath.WalkDir(c.bare, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("repair clone: %w", err)
		}
		name, _ := filepath.Rel(c.bare, path)
		name = filepath.ToSlash(name)
		switch {
		case d.IsDir() && looseObjects.MatchString(name):
			return fs.SkipDir
		case d.IsDir():
			return nil
		case strings.HasSuffix(name, ".lock"), name == "gc.pid", stalePackFile.MatchString(name):
			if err := os.Remove(path); err != nil {
				return fmt.Errorf("repair clone: %w", err)
			}
		}
		return nil
	})
}

// refspecsToFetch returns the refs to fetch: missing commits, branches and tags. If the job needs the
// history and the clone's is incomplete, all commits are fetched again: the server may have more now.
func (c *clone) refspecsToFetch(ctx context.Context, r Request) (refs []string, err error) {
	commits, err := c.missingCommits(ctx, r.Commits)
	if err != nil {
		return nil, err
	}
	if r.needsHistory() && c.hasShallowHistory() {
		commits = r.Commits
	}
	for _, commit := range commits {
		refs = append(refs, fmt.Sprintf("+%s:refs/weir/%s", commit, commit)) // git prunes commits without a ref
	}
	named, err := c.outdatedRefspecs(ctx, r)
	return append(refs, named...), err
}

// missingCommits returns the commits that the clone does not have. If it has all, it stores them in
// c.commits, with tags resolved.
func (c *clone) missingCommits(ctx context.Context, hashes []string) (missing []string, err error) {
	if !c.existsOnDisk() {
		return hashes, nil
	}
	var asked strings.Builder
	for _, hash := range hashes {
		fmt.Fprintf(&asked, "%s^{commit}\n", hash)
	}
	input, err := c.tempInputFile(asked.String())
	if err != nil {
		return nil, err
	}
	defer input.Close()
	output, ok, err := c.runGit(ctx, command{
		dir:   c.dir,
		stdin: input,
		env:   []string{"GIT_DIR=" + c.bare},
		args:  []string{"cat-file", "--batch-check"},
	})
	if err != nil {
		return nil, err
	}
	c.commits = nil
	for line := range strings.Lines(output) {
		if hash, _, is := strings.Cut(line, " commit "); is && isHash(hash) {
			c.commits = append(c.commits, hash)
		} else if hash, is := strings.CutSuffix(strings.TrimSpace(line), "^{commit} missing"); is {
			missing = append(missing, hash)
		}
	}
	if !ok || len(missing)+len(c.commits) != len(hashes) {
		return nil, fmt.Errorf("%w: %s", errDamaged, errorLine(output))
	}
	return missing, nil
}

// tempInputFile returns a file from which git can read text.
func (c *clone) tempInputFile(text string) (*os.File, error) {
	f, err := osfile.CreateNameless(c.dir, "input-")
	if err != nil {
		return nil, fmt.Errorf("make input for git: %w", err)
	}
	_, err = f.WriteString(text)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("make input for git: %w", err)
	}
	return f, nil
}

func isHash(s string) bool {
	return (len(s) == 40 || len(s) == 64) && strings.Trim(s, "0123456789abcdef") == ""
}

// runInClone runs git in the clone.
func (c *clone) runInClone(ctx context.Context, args ...string) (output string, ok bool, err error) {
	return c.runGit(ctx, command{dir: c.dir, args: args, env: []string{"GIT_DIR=" + c.bare}})
}
