package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// keyringFile is in the data directory once the gossip keys have been changed. It then takes
// precedence over the configured key.
const keyringFile = "gossip-keys.json"

// keyring has the key that gossip encrypts with and, during a rotation, one more that it accepts.
type keyring struct {
	file string

	mu   sync.Mutex // one change at a time
	ring *memberlist.Keyring
}

func openKeyring(config *Config, log hclog.Logger) (*keyring, error) {
	configured, err := ReadGossipKey(config.GossipKeyFile)
	if err != nil {
		return nil, err
	}
	k, keys := &keyring{file: filepath.Join(config.DataDir, keyringFile)}, [][]byte{slices.Clone(configured)}
	switch text, err := mtls.ReadSecret(k.file); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case json.Unmarshal(text, &keys) != nil || len(keys) == 0:
		return nil, fmt.Errorf("%s is damaged: copy it from another node", k.file)
	}
	if keyIndex(keys, gossipkey.ID(configured)) < 0 {
		log.Warn("using the gossip keys of the last rotation, not the key file: update that file, or delete the keyring if this node missed a rotation",
			"file", config.GossipKeyFile, "keyring", k.file)
	}
	k.ring, err = memberlist.NewKeyring(keys, keys[0])
	return k, err
}

func keyIndex(keys [][]byte, id string) int {
	return slices.IndexFunc(keys, func(key []byte) bool { return gossipkey.ID(key) == id })
}

// applyChange makes a change on disk, then in memory. Repeating a change does nothing.
func (k *keyring) applyChange(r *pb.ChangeGossipKeysRequest) error {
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

func (k *keyring) keyIDs() (ids []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, key := range k.ring.GetKeys() {
		ids = append(ids, gossipkey.ID(key))
	}
	return ids
}

// GossipKeyState describes a node's gossip keys by their ids.
type GossipKeyState struct {
	InUse   []string // the first one encrypts; empty: the node does not gossip
	InFile  string   // the key in the key file now, with which an empty data directory would start; "": none
	Refused string   // why the key file or the keyring cannot be used, or ""
}

// GossipKeyState reads the key file, and reports it with the keys in use.
func (n *Node) GossipKeyState() (state GossipKeyState) {
	if n.config.GossipKeyFile == "" {
		return state
	}
	key, err := ReadGossipKey(n.config.GossipKeyFile)
	if err == nil {
		state.InFile = gossipkey.ID(key)
	}
	if g := n.gossip.Load(); g != nil {
		state.InUse = g.keys.keyIDs()
	} else {
		_, err = openKeyring(&n.config, hclog.NewNullLogger())
	}
	if err != nil {
		state.Refused = err.Error()
	}
	return state
}

// ListGossipKeys names this node's gossip keys.
func (s *MembershipServer) ListGossipKeys(context.Context, *pb.ListGossipKeysRequest) (*pb.GossipKeys, error) {
	reply := &pb.GossipKeys{Node: s.node.self.Name}
	if g := s.node.gossip.Load(); g != nil {
		reply.Ids = g.keys.keyIDs()
		for _, p := range g.livePeers() {
			reply.Sees = append(reply.Sees, p.Name)
		}
		slices.Sort(reply.Sees)
	}
	return reply, nil
}

// ChangeGossipKeys changes this node's gossip keys.
func (s *MembershipServer) ChangeGossipKeys(ctx context.Context, r *pb.ChangeGossipKeysRequest) (*pb.GossipKeys, error) {
	g := s.node.gossip.Load()
	if g == nil {
		return nil, s.toStatus(fmt.Errorf("%w: %s does not gossip: put gossip.key into its --tls-dir and restart it", ErrRefused, s.node.self))
	}
	if err := g.keys.applyChange(r); err != nil {
		return nil, s.toStatus(fmt.Errorf("%w: %w", ErrRefused, err))
	}
	return s.ListGossipKeys(ctx, nil)
}
