package workerd

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/executor"
)

// keyring holds the pool's keys, which come with the capability.
type keyring struct {
	mu   sync.Mutex
	keys []seal.Key
}

// keysOf reads the keys out of a worker's capability.
func keysOf(c capability.Capability) (keys []seal.Key, err error) {
	for i, text := range c.Values(capability.ParamKey) {
		k, err := seal.ParseKey(text)
		if err != nil {
			return nil, fmt.Errorf("key %d of the capability: %w", i+1, err)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

func (k *keyring) set(keys []seal.Key) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys = keys
}

func (k *keyring) get() []seal.Key {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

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

func keyIDs(keys []seal.Key) []string {
	ids := make([]string, len(keys))
	for i, k := range keys {
		ids[i] = k.ID()
	}
	return ids
}

// unsealSecrets decrypts the secrets of a granted job. If they were encrypted for another job, this
// job must not run, and refused is its outcome.
func (k *keyring) unsealSecrets(g *pb.Grant, spec *pb.JobSpec) (secrets map[string][]byte, refused *pb.Outcome, err error) {
	if spec.Sealed == nil {
		return nil, nil, nil
	}
	secrets, err = seal.Open(k.get(), g.Pool, spec, g.Sealed)
	switch {
	case errors.Is(err, seal.ErrOtherJob):
		return nil, executor.Failed("%s", err), nil
	case err != nil:
		return nil, nil, fmt.Errorf("decrypt the job's secrets, encrypted to key %.40s: %w", spec.Sealed.Key, err)
	}
	return secrets, nil, nil
}

// Reload reads the capability's file again and uses its keys and token from now on.
// Running jobs are not affected.
func (w *Worker) Reload() error {
	c, keys, err := w.cfg.readAgain()
	if err != nil {
		return fmt.Errorf("reload the capability: %w", err)
	}
	w.keys.set(keys)
	w.session.Renew(c, keyIDs(keys))
	w.log.Info("reloaded the capability", "keys", keyIDs(keys))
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
	keys, err := keysOf(fresh)
	return fresh, keys, err
}
