//go:build linux

package linux

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/container/store/copystore"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerstore"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/logins"
)

// Kinds of stores.
const (
	Auto    = "auto" // overlayfs if it works, otherwise copies
	Overlay = "overlay"
	Copy    = "copy"
)

// maxKeptLayers limits the size in bytes of the cache of downloaded layers, which is kept in
// addition to the unpacked images.
const maxKeptLayers = 10 << 30

// Config configures an engine.
type Config struct {
	Dir       string // for results, trees, caches and containers
	Store     string // kind of store; "": Auto
	Mirrors   []fetch.Mirror
	Redirects []netip.Prefix // see fetch.Config.RedirectTargets
	Local     bool           // images may be files of this machine
	FastSync  bool           // in builds, calls such as fsync do nothing
	Scoped    bool           // builds use cache scopes, so Open removes older caches that have no scope
	Limits    container.Limits
	Trash     *trash.Bin // deletes discarded trees in the background; nil: at once
	Metrics   prometheus.Registerer

	LoginClients logins.Clients // whose jobs may use the machine's registry logins

	MakesRoom bool         // a step may remove old results if the disk is short
	Log       hclog.Logger // needed only with MakesRoom

	Runtime     string // see runc.Config.Program
	Protections runc.Protections
}

// Engine is an engine with its parts.
type Engine struct {
	*engine.Engine
	// FallbackReason is why the store uses copies although Config allowed overlayfs; otherwise nil.
	FallbackReason error
	// Platforms are those that containers can run as. If PlatformsErr is set, some may be missing.
	Platforms    []platform.Name
	PlatformsErr error

	lock    *os.File
	store   container.Store
	sandbox *runc.Sandbox
	layers  *fetch.LayerCache
}

// Open opens the engine in a directory, and removes what a crash left there. If Docker's
// configuration has credentials for registries, it uses them.
func Open(ctx context.Context, c Config) (e *Engine, err error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("OBuilder specs can only be built as root, which mounts, containers and file owners require")
	}
	if err := claimDir(c.Dir); err != nil {
		return nil, fmt.Errorf("open build engine: %w", err)
	}
	e = &Engine{}
	if e.lock, err = layerstore.Lock(filepath.Join(c.Dir, "lock")); err != nil {
		return nil, fmt.Errorf("open build engine in %s: %w", c.Dir, err)
	}
	// Open the sandbox before the store. It stops leftover containers, which may still be writing
	// to trees that the store is about to remove.
	if e.sandbox, err = runc.Open(ctx, runc.Config{Dir: filepath.Join(c.Dir, "sandbox"), FastSync: c.FastSync, Limits: c.Limits,
		Program: c.Runtime, Protections: c.Protections}); err != nil {
		return nil, errors.Join(err, osfile.UnlockAndClose(e.lock))
	}
	if e.store, e.FallbackReason, err = openStore(c.Store, filepath.Join(c.Dir, "store"), c.Trash); err != nil {
		return nil, errors.Join(err, e.sandbox.Close(), osfile.UnlockAndClose(e.lock))
	}
	if layers, ok := e.store.(*overlay.Store); ok {
		e.sandbox.UseRemapper(layers)
	}
	e.Platforms, e.PlatformsErr = probePlatforms(ctx, c)
	var fallback platform.Name
	if slices.Contains(e.Platforms, platform.Native32Bit()) {
		fallback = platform.Native32Bit()
	}
	if c.Scoped {
		err = e.store.DropUnscoped()
	}
	if err == nil {
		e.layers, err = fetch.OpenLayerCache(filepath.Join(c.Dir, "downloads"), maxKeptLayers)
	}
	history := &outage.History{Dir: filepath.Join(c.Dir, "worked")}
	if err == nil {
		err = history.Trim()
	}
	if err == nil {
		e.Engine, err = engine.Open(engine.Config{
			Dir: c.Dir, Store: e.store, Sandbox: e.sandbox, Metrics: c.Metrics, AreLoginsLimited: c.LoginClients.IsList(),
			MakesRoom: c.MakesRoom, Log: c.Log,
			Fetcher: fetch.New(fetch.Config{
				Mirrors:           c.Mirrors,
				RedirectTargets:   c.Redirects,
				Keychain:          authn.DefaultKeychain,
				IsKeychainLimited: !c.LoginClients.NamesAll(),
				Outages:           outage.Waiter{History: history},
				Local:             c.Local,
				Layers:            e.layers,
				Fallback:          fallback,
			}),
		})
	}
	if err != nil {
		return nil, errors.Join(err, e.sandbox.Close(), e.store.Close(), osfile.UnlockAndClose(e.lock))
	}
	return e, nil
}

// PruneUntil is like engine.Engine.PruneUntil, but first removes downloaded layers, since stored
// images do not need them.
func (e *Engine) PruneUntil(ctx context.Context, enough func() bool, before time.Time) (removed int, err error) {
	err = e.layers.PruneUntil(enough, before)
	removed, fault := e.Engine.PruneUntil(ctx, enough, before)
	return removed, errors.Join(err, fault)
}

// Overlay reports whether results are kept with overlayfs.
func (e *Engine) Overlay() bool {
	_, ok := e.store.(*overlay.Store)
	return ok
}

func openStore(kind, dir string, bin *trash.Bin) (_ container.Store, fallbackReason, err error) {
	kind, err = resolveStoreKind(kind, dir)
	if err != nil {
		return nil, nil, err
	}
	if kind != Copy {
		var s *overlay.Store
		s, fallbackReason = overlay.Open(dir)
		if fallbackReason == nil {
			s.UseTrash(bin)
			return s, nil, recordStoreKind(dir, Overlay)
		}
		if kind == Overlay {
			return nil, nil, fallbackReason
		}
	}
	s, err := copystore.Open(dir)
	if err != nil {
		return nil, nil, errors.Join(fallbackReason, err)
	}
	s.UseTrash(bin)
	return s, fallbackReason, recordStoreKind(dir, Copy)
}

// resolveStoreKind returns the kind of a directory's store. It never changes, because the two kinds
// keep trees differently.
func resolveStoreKind(kind, dir string) (string, error) {
	switch kind {
	case "":
		kind = Auto
	case Auto, Overlay, Copy:
	default:
		return "", fmt.Errorf("unknown kind of store %q: use %s, %s or %s", kind, Auto, Overlay, Copy)
	}
	text, err := os.ReadFile(filepath.Join(dir, "kind"))
	if errors.Is(err, os.ErrNotExist) {
		return kind, nil
	}
	if err != nil {
		return "", fmt.Errorf("open store: %w", err)
	}
	if isDamagedKind(string(text)) { // Without the kind, the trees cannot be read, so remove the store.
		return kind, owndir.RemoveAll(dir)
	}
	if kind != Auto && kind != string(text) {
		return "", fmt.Errorf("the store in %s is of the kind %s: use that kind, or remove the directory", dir, text)
	}
	return string(text), nil
}

// isDamagedKind reports whether a power cut has left only a part of a kind's name, or zeros.
func isDamagedKind(text string) bool {
	start := strings.TrimRight(text, "\x00")
	isWhole := text == Overlay || text == Copy
	beginsKind := strings.HasPrefix(Overlay, start) || strings.HasPrefix(Copy, start)
	return !isWhole && beginsKind
}

func recordStoreKind(dir, kind string) error {
	file := filepath.Join(dir, "kind")
	if _, err := os.Stat(file); err == nil {
		return nil
	}
	return osfile.WriteFile(file, []byte(kind), 0o600, osfile.SoleWriter|osfile.Durable)
}

// Close closes the engine, then its parts.
func (e *Engine) Close() error {
	return errors.Join(e.Engine.Close(), e.sandbox.Close(), e.store.Close(), osfile.UnlockAndClose(e.lock))
}
