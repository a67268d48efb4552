//go:build linux

package obuilder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/proto/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/privatenet"
)

// Config holds the parts of an engine.
type Config struct {
	Dir     string // for results and their logs; used by this engine only
	Store   Store
	Sandbox Sandbox
	Fetcher Fetcher
	Metrics prometheus.Registerer // nil: none
}

// Engine builds specs. One engine serves many builds at the same time.
type Engine struct {
	dir     string
	store   Store
	sandbox Sandbox
	fetcher Fetcher
	key     []byte // for signSecret
	metrics *metrics
	running sync.WaitGroup

	healthcheckMu sync.Mutex // held during a health check

	mu      sync.Mutex
	index   *index
	flights map[string]*flight
	closed  bool
}

// Request is a build.
type Request struct {
	Spec    *spec.Spec
	Context string // the directory that copies read; "": none
	// Lazy replaces Context. The build returns its errors, possibly wrapped.
	Lazy    LazyContext
	Secrets map[string][]byte
	Logins  *logins.Set // for base images, in addition to the machine's own
	// Scope selects the caches that the build uses. Results that depend on caches, secrets or the network
	// are shared only with builds of the same scope.
	Scope string
	// Passed are variables, NAME=VALUE, that commands see unless the spec sets them. They are
	// not part of a result's id.
	Passed []string
	Limits Limits
	// ShmBytes is the size of /dev/shm; 0: the sandbox's default.
	ShmBytes int64
	// Networks makes the private networks of steps.
	Networks privatenet.Policy
	// Pull resolves the tags of base images again.
	Pull bool
	// OnBaseImage is called with each base image, as NAME@DIGEST. It may be nil.
	OnBaseImage func(image string)
	// Files voids, restores and saves the caches of a cluster's job. It may be nil.
	Files *jobfiles.Attempt
	// Collect is called at most once with the build's files: the final result or, if a step has failed or was
	// stopped, what that step has left. It may be nil.
	Collect func(jobfiles.Tree)
}

// Open makes an engine, and removes unfinished results that a crash has left.
func Open(c Config) (*Engine, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open build engine: %w", err)
	}
	key, err := readKey(filepath.Join(c.Dir, "key"))
	if err != nil {
		return nil, fmt.Errorf("open build engine: %w", err)
	}
	x, err := openIndex(filepath.Join(c.Dir, "results"), c.Store)
	if err != nil {
		return nil, fmt.Errorf("open build engine: %w", err)
	}
	return &Engine{dir: c.Dir, store: c.Store, sandbox: c.Sandbox, fetcher: c.Fetcher, key: key,
		metrics: newMetrics(c.Metrics), index: x, flights: map[string]*flight{}}, nil
}

// readKey reads the store's key, and makes one for a new store.
func readKey(file string) ([]byte, error) {
	key, err := os.ReadFile(file)
	if err == nil && len(key) == 32 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	key = make([]byte, 32)
	if _, err := rand.Read(key); err != nil {
		return nil, err
	}
	return key, fsutil.ReplaceFile(file, key)
}

// Build builds a spec and returns the id of its result, or with an error the id of the last
// result that was kept, if any. The log goes to out. A *Failure is the build's fault. If ctx is
// done, the error is its cause.
func (e *Engine) Build(ctx context.Context, r Request, out io.Writer) (string, error) {
	b := &build{Engine: e, Request: r, out: &buildLog{to: out, atStart: true}}
	defer b.unpinAll()
	if err := b.checkSecrets(r.Spec); err != nil {
		return "", err
	}
	if err := b.fingerprintContext(ctx); err != nil {
		return "", err
	}
	return b.buildSpec(ctx, r.Spec, nil)
}

// Sync writes all results to the disk, so that they survive a crash of the machine. It may take
// seconds.
func (e *Engine) Sync() error { return e.store.Sync() }

// Close shuts the engine down: it starts no new step, waits for the running ones, and syncs. It does not
// close the store or the sandbox.
func (e *Engine) Close() error {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	e.running.Wait()
	return e.Sync()
}

// Dir returns the directory in which results are kept.
func (e *Engine) Dir() string { return e.dir }

// Has reports whether a result is kept.
func (e *Engine) Has(id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.index.entries[id] != nil
}

// Count returns the number of kept results.
func (e *Engine) Count() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.index.entries)
}
