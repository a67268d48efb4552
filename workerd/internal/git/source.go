package git

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/logins"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Config configures a Source.
type Config struct {
	Dir     string // directory of the clones; created with mode 0700, used only by this worker
	Runner  *supervise.Runner
	JobUser *supervise.User // nil: jobs run as the worker's own user
	Env     []string        // the worker's environment; git gets only what it needs to reach servers
	// Credentials is a file with credentials for the worker's fetches, or "". See
	// checkCredentials.
	Credentials string
	// Clients names the clients whose jobs may use the worker's credentials, ssh keys and client
	// certificates. If it is nil, all clients may use Credentials, and none may use the rest.
	Clients logins.Clients
	Limit   int64         // total size of all unused clones, in bytes; 0: no limit
	Outage  outage.Waiter // waits for unavailable git servers
	Log     hclog.Logger  // nil: nothing is logged
	Metrics prometheus.Registerer
	// HealthChanged, unless nil, is called with the reason when git stops running, and with nil when it
	// runs again.
	HealthChanged func(error)
}

// Request is the source of one job.
type Request struct {
	URL     string
	Commits []string // the first is checked out, the others are merged into it
	// Bare is set if the job does not need the git history. The checkout then has no history, and
	// the history is fetched only if a merge needs it.
	Bare bool
	// Tags is set if the job may read refs. The checkout gets the server's current branches and tags
	// or, with Bare, only the tags of its commits.
	Tags bool
	// NeedsAll makes Prepare fail if a server refuses a submodule or a Git LFS file. Without it,
	// Prepare succeeds, and Checkout fails only if it needs the missing part.
	NeedsAll bool
	// NoSubmodules leaves the directories of submodules empty. Their servers are not contacted.
	NoSubmodules bool
	// LFS says when the checkout may have pointers in place of the files in Git LFS.
	LFS LFSRule

	Client Client
	login  *jobLogin // the job's own git credentials; set by openLogin
}

// needsHistory reports whether the clone needs the history, for the job or for its merge.
func (r Request) needsHistory() bool { return !r.Bare || len(r.Commits) > 1 }

// needsBranches reports whether the checkout gets the server's branches.
func (r Request) needsBranches() bool { return r.Tags && !r.Bare }

// Source makes checkouts, several at the same time.
type Source struct {
	dir     string
	runner  *supervise.Runner
	jobUser *supervise.User
	path    string
	version gitVersion
	access  access
	limit   int64

	authorities  []byte // see bundleAuthorities
	credentials  string
	clients      logins.Clients
	logins       atomic.Uint64 // number of job logins opened so far
	outage       outage.Waiter
	history      *outage.History
	sshServers   sshServers
	listings     sharedCalls[listingKey, listing]
	greetings    sharedCalls[string, error] // by the server's address
	stallTimeout time.Duration
	lfs          bool // git-lfs is installed

	log     hclog.Logger
	metrics *metrics

	healthChanged func(error)
	isBroken      atomic.Bool
	checking      sync.Mutex // held by checkHealth

	restoring    sync.Mutex // held by restoreCache
	pruning      sync.Mutex // held to measure and remove clones
	knownServers sync.Map   // names of the servers from which some job has fetched its commits successfully

	gates syncs.KeyLocks[string] // by the clone's directory; held while a job waits for the clone's lock
	sizes map[string]int64       // of the clones, by their directories; guarded by pruning

	mu    sync.Mutex
	memos map[string]memo // by the clone's directory
}

// New creates the directory of the clones, checks that git is installed, and prunes clones
// above the limit.
func New(ctx context.Context, c Config) (*Source, error) {
	s := &Source{
		dir:          c.Dir,
		runner:       c.Runner,
		jobUser:      c.JobUser,
		stallTimeout: defaultStallTimeout,
		limit:        c.Limit,
		credentials:  c.Credentials,
		clients:      c.Clients,
		outage:       c.Outage,
		history:      &outage.History{Dir: filepath.Join(c.Dir, historyDir)},
		log:          c.Log,
		metrics:      newMetrics(c.Metrics),
		memos:        map[string]memo{},

		healthChanged: c.HealthChanged,
	}
	if s.log == nil {
		s.log = hclog.NewNullLogger()
	}
	if s.credentials != "" {
		if err := checkCredentials(s.credentials, s.log); err != nil {
			return nil, err
		}
	}
	s.log.Info("who may use the worker's ssh keys and client certificates (--git-credentials-for)", "clients", s.clients.String())
	if s.credentials != "" && s.clients == nil {
		s.log.Info("all clients may use --git-credentials, since --git-credentials-for is not set")
	}
	git, err := exec.LookPath("git")
	if err != nil {
		return nil, misconfig.Errorf("find git: %w; install git %s or later", err, minGitVersion)
	}
	dirs := []string{filepath.Dir(git)}
	if program, err := exec.LookPath("git-lfs"); err == nil {
		s.lfs = true
		dirs = append(dirs, filepath.Dir(program))
	}
	s.path = strings.Join(slices.Concat(dirs, listShellDirs(git), []string{supervise.DefaultPath()}), string(filepath.ListSeparator))
	s.version, err = s.askVersion(ctx)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("make clone cache: %w", err)
	}
	if err := os.Chmod(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("make clone cache private: %w", err)
	}
	if err := s.removeIncompleteClones(); err != nil {
		return nil, err
	}
	if err := s.readAccess(ctx, c.Env); err != nil {
		return nil, err
	}
	return s, s.pruneToLimit(ctx)
}

// minGitVersion is the first version of git that reads its whole configuration from the environment.
const minGitVersion = "2.32"

type gitVersion struct{ major, minor int }

// isAtLeast reports whether the version is 2.minor or later.
func (v gitVersion) isAtLeast(minor int) bool {
	return v.major > 2 || (v.major == 2 && v.minor >= minor)
}

// askVersion returns git's version, or an error if git does not run or is too old.
func (s *Source) askVersion(ctx context.Context) (v gitVersion, err error) {
	output, ok, err := s.runGitWithin(ctx, "git", outage.AnswerTimeout, command{dir: supervise.RootDir(), args: []string{"version"}})
	if err != nil {
		return v, fmt.Errorf("ask git for its version: %w", err)
	}
	if _, err := fmt.Sscanf(output, "git version %d.%d", &v.major, &v.minor); err != nil || !ok {
		return v, fmt.Errorf("ask git for its version: it says %q", strings.TrimSpace(output))
	}
	if !v.isAtLeast(32) {
		return v, misconfig.Errorf("git %d.%d is too old; install %s or later", v.major, v.minor, minGitVersion)
	}
	return v, nil
}

// Prepare fetches what is missing and creates the repository dir with the commits, their
// history and their submodules, but without a working tree. Only the worker may have access to
// dir. Afterwards, give dir to the job's user and call Checkout.
//
// A *jobfault.Failure means that the source is at fault, and an *outage.Error that a server stayed
// unavailable. Any other error is this machine's.
func (s *Source) Prepare(ctx context.Context, r Request, dir string, log io.Writer) (err error) {
	_, err = gitaddress.Parse(r.URL)
	if err == nil {
		r.Commits, err = gitaddress.ParseCommits(r.Commits)
	}
	if err != nil {
		return newFailure("%s", err)
	}
	defer s.blameBrokenGit(ctx, &err)
	if err := s.restoreCache(); err != nil {
		return err
	}
	closeLogin, err := s.openLogin(&r)
	if err != nil {
		return err
	}
	defer closeLogin()
	d := &checkoutBuilder{Source: s, log: log, merges: len(r.Commits) > 1, needsAll: r.NeedsAll}
	err = d.buildRepository(ctx, r, filepath.Join(dir, ".git"), 0)
	s.pruneAfterFetch(ctx, d.grown)
	return err
}

// restoreCache makes the cache's directory and its file of certificate authorities again, in case
// an operator has deleted the clones to make room.
func (s *Source) restoreCache() error {
	s.restoring.Lock()
	defer s.restoring.Unlock()
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return fmt.Errorf("make clone cache: %w", err)
	}
	if s.authorities == nil {
		return nil
	}
	if info, err := os.Stat(s.authoritiesFile()); err == nil && info.Size() == int64(len(s.authorities)) {
		return nil
	}
	return s.writeAuthorities()
}
