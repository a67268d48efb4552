package credentials

import (
	"errors"
	"fmt"
	"sync"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/executor"
)

// Keyring holds the pool's keys, which come with the capability.
type Keyring struct {
	mu   sync.Mutex
	keys []seal.Key
}

// KeysOf reads the keys out of a worker's capability.
func KeysOf(c capability.Capability) (keys []seal.Key, err error) {
	for i, text := range c.Values(capability.ParamKey) {
		k, err := seal.ParseKey(text)
		if err != nil {
			return nil, fmt.Errorf("key %d of the capability: %w", i+1, err)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// Set replaces the keys.
func (k *Keyring) Set(keys []seal.Key) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys = keys
}

func (k *Keyring) get() []seal.Key {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

// KeyIDs returns the ids of keys, by which the cluster knows them.
func KeyIDs(keys []seal.Key) []string {
	ids := make([]string, len(keys))
	for i, k := range keys {
		ids[i] = k.ID()
	}
	return ids
}

// UnsealSecrets decrypts the secrets of a granted job. If they were encrypted for another job, this
// job must not run, and refused is its outcome.
func (k *Keyring) UnsealSecrets(g *pb.Grant, spec *pb.JobSpec) (secrets map[string][]byte, refused *pb.Outcome, err error) {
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
