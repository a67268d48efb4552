package workerd

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/internal/daemon/credentials"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
)

// CacheKey returns a secret from which names of caches are derived. All workers of the pool share
// it, and no client knows it. It is nil if the pool has no key.
func (c *Config) CacheKey() []byte {
	if len(c.keys) == 0 {
		return nil
	}
	mac := hmac.New(sha256.New, []byte(c.keys[0].Reveal()))
	_, _ = mac.Write([]byte("weir caches")) // never fails
	return mac.Sum(nil)
}

// Reload reads the capability's file again and uses its keys and token from now on.
// Running jobs are not affected.
func (w *Worker) Reload() error {
	c, keys, err := w.cfg.readAgain()
	if err != nil {
		return fmt.Errorf("reload the capability: %w", err)
	}
	w.keys.Set(keys)
	w.session.Renew(c, credentials.KeyIDs(keys))
	w.log.Info("reloaded the capability", "keys", credentials.KeyIDs(keys))
	return nil
}

// CapabilityFile returns the file from which Complete has read the capability; "" if it came from no file.
func (c *Config) CapabilityFile() string { return c.file }

// readAgain reads the capability's file again, if there is one.
func (c *Config) readAgain() (capability.Capability, []seal.Key, error) {
	if c.file == "" {
		return capability.Capability{}, nil, errors.New("it did not come from a file: restart the worker with --connect FILE")
	}
	fresh, err := capability.Load(c.file)
	if err != nil {
		return fresh, nil, err
	}
	if pool := fresh.Param(capability.ParamPool); pool != "" && pool != c.Pool {
		return fresh, nil, fmt.Errorf("%s is now for pool %s, but this worker belongs to pool %s", c.file, pool, c.Pool)
	}
	keys, err := credentials.KeysOf(fresh)
	return fresh, keys, err
}

// ReadInstanceKey returns the instance key in a state directory, or nil if it is missing or damaged.
func ReadInstanceKey(stateDir string) ([]byte, error) { return statedir.ReadInstanceKey(stateDir) }
