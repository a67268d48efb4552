package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode/internal/gossip"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// ReadGossipKey reads a gossip key from a file. It refuses a file that is accessible to all users.
// Access for the file's group is allowed, since secrets are often mounted that way.
func ReadGossipKey(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, storage.ExplainDisk("read gossip key", path, err)
	}
	if info.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("gossip key %s can be read by others (mode %04o): run chmod 600 %s, or mount it with mode 0440",
			path, info.Mode().Perm(), path)
	}
	text, err := osfile.ReadSmall(path)
	if err != nil {
		return nil, storage.ExplainDisk("read gossip key", path, err)
	}
	return gossipkey.Parse(path, text)
}

// gossipConfig returns the configuration for gossip, with the key from the key file.
func (n *Node) gossipConfig(log hclog.Logger) (gossip.Config, error) {
	c := &n.config
	key, err := ReadGossipKey(c.GossipKeyFile)
	return gossip.Config{
		Self: n.self, Version: c.Version, Members: n.otherVoters,
		Listen: c.GossipListen, Seeds: c.GossipJoin, Join: c.Join,
		Key: key, KeyFile: c.GossipKeyFile, KeyringFile: filepath.Join(c.DataDir, storage.KeyringFile),
		WAN: c.Profile.Name == WAN.Name, CallTimeout: c.Profile.RPC, Logger: log,
	}, err
}

func (n *Node) startGossip(ctx context.Context) (*gossip.Gossip, error) {
	config, err := n.gossipConfig(n.log.Named("gossip"))
	if err != nil {
		return nil, fmt.Errorf("start gossip: %w", err)
	}
	g, err := gossip.Start(ctx, config)
	if err != nil {
		return nil, err
	}
	n.gossip.Store(g)
	return g, nil
}

func isUnresolved(err error) bool {
	_, ok := errors.AsType[*gossip.UnresolvedError](err)
	return ok
}

// gossipOnceResolved starts gossip as soon as this node's name resolves, and runs it until ctx ends.
func (n *Node) gossipOnceResolved(ctx context.Context) {
	backoff := retry.Backoff{Min: time.Second, Max: 10 * time.Second}
	for retry.Sleep(ctx, backoff.Next()) == nil {
		switch g, err := n.startGossip(ctx); {
		case err == nil:
			n.log.Info("gossip has started")
			g.Run(ctx)
			g.Stop()
			return
		case !isUnresolved(err):
			n.log.Warn(withoutGossip, "error", err)
			return
		}
	}
}

const withoutGossip = "running without gossip: set --gossip-listen, or --gossip=false"

// healthByGossip returns a node's health as gossip sees it, or "" if gossip does not know the node.
func healthByGossip(g *gossip.Gossip, id NodeID) Health {
	switch alive, known := g.IsAlive(id); {
	case alive:
		return Healthy
	case known:
		return Silent
	}
	return ""
}

// GossipKeyState describes a node's gossip keys by their ids.
type GossipKeyState struct {
	InUse   []string // the first one encrypts; empty: the node does not gossip
	InFile  string   // id of the key now in the key file, which a node with an empty data directory would use; "": none
	Refused string   // why the key file or the keyring cannot be used, or ""
}

// GossipKeyState reads the key file, and reports it with the keys in use.
func (n *Node) GossipKeyState() (state GossipKeyState) {
	if n.config.GossipKeyFile == "" {
		return state
	}
	config, err := n.gossipConfig(hclog.NewNullLogger())
	if err == nil {
		state.InFile = gossipkey.ID(config.Key)
	}
	if g := n.gossip.Load(); g != nil {
		state.InUse = g.KeyIDs()
	} else if err == nil {
		err = gossip.CheckKeyring(config)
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
		reply.Ids = g.KeyIDs()
		for _, p := range g.LivePeers() {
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
	if err := g.ChangeKeys(r); err != nil {
		return nil, s.toStatus(fmt.Errorf("%w: %w", ErrRefused, err))
	}
	return s.ListGossipKeys(ctx, nil)
}
