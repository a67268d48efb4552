package capfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// WithKeys puts a pool's keys into a worker's capability.
func WithKeys(keys ...seal.Key) Finisher {
	return func(c capability.Capability) (capability.Capability, error) {
		texts := make([]string, len(keys))
		for i, k := range keys {
			texts[i] = k.Reveal()
		}
		return c.WithValues(capability.ParamKey, texts...)
	}
}

// keysIn reads the keys out of a worker's capability.
func keysIn(c capability.Capability) (keys []seal.Key, err error) {
	for _, text := range c.Values(capability.ParamKey) {
		k, err := seal.ParseKey(text)
		if err != nil {
			return nil, err
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// LoadWorkerCapability reads a worker capability for a pool, or for any pool if pool is "".
func LoadWorkerCapability(flag, file, pool string) (capability.Capability, []seal.Key, error) {
	c, err := capability.Load(file)
	if err != nil {
		return c, nil, cmdenv.UsageError("%s: %w", flag, err)
	}
	if kind := c.Param(capability.ParamKind); kind != "worker" {
		return c, nil, cmdenv.UsageError("%s %s: this is a capability of kind %q; want a worker capability", flag, file, kind)
	}
	if of := c.Param(capability.ParamPool); pool != "" && of != pool {
		return c, nil, cmdenv.UsageError("%s %s: this capability is for pool %q, not for %q", flag, file, of, pool)
	}
	keys, err := keysIn(c)
	if err != nil {
		return c, nil, cmdenv.UsageError("%s %s: %w", flag, file, err)
	}
	return c, keys, nil
}

// pin is the id of a pool's key in a submit capability.
type pin struct{ Pool, Key string }

// ParsePoolKeys reads POOL=ID pairs.
func ParsePoolKeys(pairs []string) (pins []pin, err error) {
	for _, text := range pairs {
		pool, id, ok := strings.Cut(text, "=")
		if !ok || pool == "" {
			return nil, cmdenv.UsageError("--pool-key %q: want POOL=ID", text)
		}
		if err := seal.CheckKeyID(id); err != nil {
			return nil, cmdenv.UsageError("--pool-key %s: %w", pool, err)
		}
		pins = append(pins, pin{pool, id})
	}
	return pins, nil
}

// PinsIn lists the pool key ids in a capability. It skips entries that it cannot parse, which come
// from later releases.
func PinsIn(c capability.Capability) (pins []pin) {
	for _, text := range c.Values(capability.ParamSeal) {
		if pool, id, ok := strings.Cut(text, ":"); ok {
			pins = append(pins, pin{pool, id})
		}
	}
	return pins
}

// WithPins adds pool key ids to a capability. They replace any existing ids for the same pools.
func WithPins(pins []pin) Finisher {
	return func(c capability.Capability) (capability.Capability, error) {
		all := slices.DeleteFunc(PinsIn(c), func(old pin) bool {
			return slices.ContainsFunc(pins, func(p pin) bool { return p.Pool == old.Pool })
		})
		var texts []string
		for _, p := range append(all, pins...) {
			texts = append(texts, p.Pool+":"+p.Key)
		}
		if len(texts) == 0 {
			return c, nil
		}
		return c.WithValues(capability.ParamSeal, texts...)
	}
}

// WithPoolKey is WithPins for the key of one pool.
func WithPoolKey(pool, id string) Finisher { return WithPins([]pin{{pool, id}}) }

// PinPools returns a Finisher that adds the key ids of the given pools (all pools if none is given)
// to a new submit capability. The ids that the user gives in named take precedence over those that
// the cluster reports.
func PinPools(ctx context.Context, e *cmdenv.Env, cl *client.Client, pools, named []string) (Finisher, error) {
	pins, err := ParsePoolKeys(named)
	if err != nil {
		return nil, err
	}
	list, err := cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return nil, err
	}
	for _, p := range list.Pools {
		switch r := p.Config.GetRecipient(); {
		case r == "", len(pools) > 0 && !slices.Contains(pools, p.Name):
		case slices.ContainsFunc(pins, func(o pin) bool { return o.Pool == p.Name }):
		default:
			pins = append(pins, pin{p.Name, seal.KeyID(r)})
		}
	}
	return func(c capability.Capability) (capability.Capability, error) {
		if c.Param(capability.ParamKind) != "submit" && !c.IsPublic() {
			return c, nil
		}
		pinned, err := WithPins(pins)(c)
		if err != nil { // the ids exceed a capability's maximum length
			e.PrintStatus("the capability has no room for the key ids of %d pools: "+
				"limit it with --pool, or add ids with weir cap derive --pool-key", len(pins))
			return c, nil
		}
		return pinned, nil
	}, nil
}

// PendingKey returns a new key for a pool, or the key from an earlier attempt to write the same
// file. It saves the key to FILE.pending-key before the cluster learns of the key.
//
// Call forget with the result of creating the pool. It removes the pending file, unless that file
// may hold the only copy of a key that the cluster uses.
func PendingKey(file string) (k seal.Key, forget func(made error) error, err error) {
	none := func(error) error { return nil }
	if file == "" {
		k, err = seal.NewKey()
		return k, none, err
	}
	if _, err := os.Lstat(file); err == nil {
		return k, none, cmdenv.UsageError("%s already exists: name a new file, or move that one away", file)
	}
	pending := file + ".pending-key"
	text, err := mtls.ReadSecret(pending)
	fresh := errors.Is(err, fs.ErrNotExist)
	forget = func(made error) error {
		if made == nil || (fresh && client.Refused(made)) {
			return os.Remove(pending)
		}
		return nil
	}
	if fresh {
		if k, err = seal.NewKey(); err != nil {
			return k, none, err
		}
		if err = mtls.CreateSecret(pending, []byte(k.Reveal()+"\n")); err != nil {
			return k, none, cmdenv.UsageError("keep the pool's key: %w", err)
		}
		return k, forget, nil
	}
	if err == nil {
		k, err = seal.ParseKey(strings.TrimSpace(string(text)))
	}
	if err != nil {
		return k, none, cmdenv.UsageError("read the key of an earlier attempt, %s: %w", pending, err)
	}
	return k, forget, nil
}
