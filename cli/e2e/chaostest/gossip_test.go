//go:build linux

package chaostest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/pb"
)

// newGossipKey replaces gossip.key in the cluster's directory, and returns the key's id.
func (w *world) newGossipKey(dir string) string {
	file := filepath.Join(dir, "gossip.key")
	w.Must(os.RemoveAll(file))
	w.Must(gossipkey.Create(file))
	text, err := os.ReadFile(file)
	w.Must(err)
	key, err := gossipkey.Parse(file, text)
	w.Must(err)
	return gossipkey.ID(key)
}

func (w *world) copyGossipKey(dir string) {
	for _, n := range nodes {
		w.runShell("cd '%s'; install -D -m 600 gossip.key %s/tls/gossip.key", dir, n)
	}
}

func (s injection) rotateGossipKey() {
	old := s.gossipKey
	s.gossipKey = s.newGossipKey(s.Dir)
	s.runWeirUntilDone("gossip keys add gossip.key")
	s.runWeirUntilDone("gossip keys use " + s.gossipKey)
	s.runWeirUntilDone("gossip keys remove "+old, "no node has a gossip key with that id")
	s.copyGossipKey(s.Dir)
	for _, n := range nodes {
		s.waitFor(func() error {
			keys, err := s.direct[n].Members().ListGossipKeys(s.t.Context(), &pb.ListGossipKeysRequest{})
			unseen := func(other string) bool { return other != n && !slices.Contains(keys.GetSees(), other) }
			if !slices.Equal(keys.GetIds(), []string{s.gossipKey}) || slices.ContainsFunc(nodes, unseen) {
				return fmt.Errorf("%s does not gossip with all nodes by key %s alone: %v, %v", n, s.gossipKey, keys, err)
			}
			return nil
		})
	}
}
