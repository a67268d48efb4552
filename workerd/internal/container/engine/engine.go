//go:build linux

package engine

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// Config holds the parts of an engine.
type Config struct {
	Dir     string // for results and their logs; used by this engine only
	Store   container.Store
	Sandbox container.Sandbox
	Fetcher container.Fetcher
	Metrics prometheus.Registerer // nil: none

	AreLoginsLimited bool // the operator has listed the clients that may use the machine's registry logins

	// MakesRoom lets a step remove old results if the disk is short for what it writes: see Step.Writes.
	MakesRoom bool
	Log       hclog.Logger // needed only with MakesRoom
}

// Engine keeps images and results. One engine serves many jobs at the same time.
type Engine struct {
	dir     string
	store   container.Store
	sandbox container.Sandbox
	fetcher container.Fetcher
	key     []byte // for SignSecret
	metrics *metrics
	running sync.WaitGroup
	disks   diskspace.Sampler

	areLoginsLimited bool
	tagCheckTimeout  time.Duration

	makesRoom bool
	writes    diskspace.Writes
	log       hclog.Logger

	healthcheckMu sync.Mutex // held during a health check

	mu      sync.Mutex
	index   *index
	flights map[string]*flight
	closed  bool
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
	return &Engine{dir: c.Dir, store: c.Store, sandbox: c.Sandbox, fetcher: c.Fetcher, key: key, areLoginsLimited: c.AreLoginsLimited,
		makesRoom: c.MakesRoom, log: c.Log, metrics: newMetrics(c.Metrics), index: x, flights: map[string]*flight{},
		tagCheckTimeout: tagCheckTimeout}, nil
}

// readKey reads the store's key, and makes one for a new store.
func readKey(file string) ([]byte, error) {
	key, err := os.ReadFile(file)
	isWhole := err == nil && len(key) == 32
	isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	if isWhole || isUnreadable {
		return key, err
	}
	key = make([]byte, 32)
	if _, err := rand.Read(key); err != nil {
		return nil, err
	}
	return key, osfile.WriteFile(file, key, 0o600, osfile.SoleWriter|osfile.Durable)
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

// WatchDisk watches the disk of the results. The caller must stop the watch.
func (e *Engine) WatchDisk() *diskspace.Watch { return e.disks.StartWatch(e.dir) }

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

// Store returns the store of the engine's trees and caches.
func (e *Engine) Store() container.Store { return e.store }

// Sandbox returns the sandbox that runs the engine's commands.
func (e *Engine) Sandbox() container.Sandbox { return e.sandbox }
