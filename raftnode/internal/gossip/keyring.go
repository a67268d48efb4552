package gossip

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// keyring has the key that gossip encrypts with and, during a rotation, one more that it accepts.
type keyring struct {
	file string

	mu   sync.Mutex // serializes changes of the keys
	ring *memberlist.Keyring
}

// CheckKeyring returns the error with which Start would refuse the keyring.
func CheckKeyring(config Config) error {
	_, err := openKeyring(&config)
	return err
}

func openKeyring(config *Config) (_ *keyring, err error) {
	k := &keyring{file: config.KeyringFile}
	keys := [][]byte{slices.Clone(config.Key)}
	switch text, err := mtls.ReadSecret(k.file); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case json.Unmarshal(text, &keys) != nil || len(keys) == 0:
		return nil, fmt.Errorf("%s is damaged: copy it from another node", k.file)
	}
	if keyIndex(keys, gossipkey.ID(config.Key)) < 0 {
		config.Logger.Warn("using the gossip keys of the last rotation, not the key file: "+
			"update that file, or delete the keyring if this node missed a rotation",
			"file", config.KeyFile, "keyring", k.file)
	}
	k.ring, err = memberlist.NewKeyring(keys, keys[0])
	return k, err
}

func keyIndex(keys [][]byte, id string) int {
	return slices.IndexFunc(keys, func(key []byte) bool { return gossipkey.ID(key) == id })
}

// ChangeKeys adds, activates or removes a gossip key, first on disk and then in memory. Repeating a
// change does nothing.
func (g *Gossip) ChangeKeys(r *pb.ChangeGossipKeysRequest) error {
	k := g.keys
	k.mu.Lock()
	defer k.mu.Unlock()
	keys := k.ring.GetKeys()
	switch c := r.Change.(type) {
	case *pb.ChangeGossipKeysRequest_Add:
		switch {
		case len(c.Add) != gossipkey.Size:
			return fmt.Errorf("a gossip key has %d bytes, not %d", gossipkey.Size, len(c.Add))
		case keyIndex(keys, gossipkey.ID(c.Add)) >= 0:
			return nil
		case len(keys) > 1:
			return fmt.Errorf("the node has two gossip keys already: first run 'weir gossip keys remove %s'", gossipkey.ID(keys[1]))
		}
		return k.saveKeys([][]byte{keys[0], c.Add}, k.ring.AddKey, c.Add)
	case *pb.ChangeGossipKeysRequest_Use:
		switch keyIndex(keys, c.Use) {
		case 0:
			return nil
		case 1:
			return k.saveKeys([][]byte{keys[1], keys[0]}, k.ring.UseKey, keys[1])
		}
		return fmt.Errorf("the node has no gossip key %.20q: first run 'weir gossip keys add'", c.Use)
	case *pb.ChangeGossipKeysRequest_Remove:
		switch keyIndex(keys, c.Remove) {
		case 0:
			return fmt.Errorf("the node uses gossip key %s: first run 'weir gossip keys use' with another", c.Remove)
		case 1:
			return k.saveKeys(keys[:1], k.ring.RemoveKey, keys[1])
		}
	}
	return nil
}

func (k *keyring) saveKeys(keys [][]byte, then func(key []byte) error, key []byte) error {
	text, err := json.Marshal(keys)
	if err != nil {
		return err
	}
	if err := mtls.WriteSecret(k.file, text); err != nil {
		return err
	}
	return then(key)
}

// KeyIDs returns the ids of the keys in use. The first one encrypts.
func (g *Gossip) KeyIDs() (ids []string) {
	k := g.keys
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, key := range k.ring.GetKeys() {
		ids = append(ids, gossipkey.ID(key))
	}
	return ids
}
