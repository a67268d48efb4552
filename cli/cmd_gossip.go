package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/pb"
)

func newGossip(e *cmdenv.Env) *cobra.Command {
	c := newParentCommand("gossip", "Rotate the key that encrypts gossip")
	e.AddClientFlags(c)
	keys := &cobra.Command{Use: "keys", Short: "List and change the gossip keys of all nodes", Args: cobra.NoArgs,
		Long: "To rotate the gossip key, add a new one, use it, and remove the old one. Every node must answer. " +
			"A command that failed can be repeated. The commands also update " + tlsdir.GossipFile + " in --dir and its copies. " +
			"For a cluster without gossip, add makes the first key.",
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	keys.AddCommand(newGossipList(e))
	files := &tlsdir.GossipFiles{Env: e}
	for _, change := range []struct {
		use, short string
		run        func(context.Context, *tlsdir.GossipFiles, gossipNodes, string) error
	}{
		{"add FILE", "Accept the key in a file too; a missing file gets a new key", addGossipKey},
		{"use ID", "Encrypt with a key that all nodes accept", useGossipKey},
		{"remove ID", "Stop accepting a key that no node uses", removeGossipKey},
	} {
		command := &cobra.Command{Use: change.use, Short: change.short, Args: cobra.ExactArgs(1),
			RunE: func(c *cobra.Command, args []string) error {
				nodes, err := fetchGossipKeys(c.Context(), e)
				if err != nil {
					return err
				}
				nodes = slices.DeleteFunc(nodes, func(n gossipNode) bool { return len(n.Ids) == 0 })
				switch {
				case len(nodes) > 0:
					return change.run(c.Context(), files, nodes, args[0])
				case c.Name() == "add":
					return files.AddFirstKey(args[0])
				}
				return cmdenv.WithExitCode(cmdenv.ExitRefused,
					fmt.Errorf("no node gossips: put %s into their --tls-dir and restart them one by one; "+
						"`weir gossip keys add` makes one", tlsdir.GossipFile))
			}}
		addCADirFlag(command, &files.Dir)
		keys.AddCommand(command)
	}
	c.AddCommand(keys)
	return c
}

// gossipNode holds a node's address and the ids of its gossip keys.
type gossipNode struct {
	*pb.GossipKeys
	address string
}

type gossipNodes []gossipNode

// fetchGossipKeys asks every member for its keys.
func fetchGossipKeys(ctx context.Context, e *cmdenv.Env) (nodes gossipNodes, err error) {
	var list *pb.ListMembersReply
	if err := e.WithClient(func(cl *client.Client) (err error) {
		list, err = cl.Members().ListMembers(ctx, &pb.ListMembersRequest{})
		return err
	}); err != nil {
		return nil, err
	}
	for _, m := range list.Members {
		err := e.WithClientAt([]string{m.Address}, func(cl *client.Client) error {
			keys, err := cl.Members().ListGossipKeys(ctx, &pb.ListGossipKeysRequest{})
			if err == nil && keys.Node != m.Name {
				return fmt.Errorf("node %s answers at its address %s: start %s, or remove it", keys.Node, m.Address, m.Name)
			}
			nodes = append(nodes, gossipNode{keys, m.Address})
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("ask node %s for its gossip keys: %w", m.Name, err)
		}
	}
	slices.SortFunc(nodes, func(a, b gossipNode) int { return strings.Compare(a.Node, b.Node) })
	return nodes, nil
}

func changeGossipKeys(ctx context.Context, e *cmdenv.Env, nodes gossipNodes, req *pb.ChangeGossipKeysRequest) error {
	for _, n := range nodes {
		err := e.WithClientAt([]string{n.address}, func(cl *client.Client) error {
			_, err := cl.Members().ChangeGossipKeys(ctx, req)
			return err
		})
		if err != nil {
			return fmt.Errorf("change the gossip keys of node %s: %w", n.Node, err)
		}
	}
	return nil
}

func newGossipList(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List the ids of each node's keys", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			out, err := e.OutputPrinter()
			if err != nil {
				return err
			}
			nodes, err := fetchGossipKeys(c.Context(), e)
			all := &pb.GossipKeysOfNodes{}
			for _, n := range nodes {
				all.Nodes = append(all.Nodes, n.GossipKeys)
			}
			return cmdenv.PrintReply(out, all, err, func(t *ui.Table) {
				t.Row("NODE", "USES", "ALSO ACCEPTS", "SEES")
				for _, n := range nodes {
					if len(n.Ids) == 0 {
						t.Row(n.Node, "no gossip", "-", "-")
					} else {
						t.Row(n.Node, n.Ids[0], ui.OrDash(strings.Join(n.Ids[1:], " ")), ui.OrDash(strings.Join(n.Sees, " ")))
					}
				}
			})
		},
	}
	e.AddOutputFlag(c, &pb.GossipKeysOfNodes{})
	return c
}

func addGossipKey(ctx context.Context, g *tlsdir.GossipFiles, nodes gossipNodes, file string) error {
	text, key, err := g.ReadOrCreateKey(file)
	if err != nil {
		return err
	}
	err = changeGossipKeys(ctx, g.Env, nodes, &pb.ChangeGossipKeysRequest{Change: &pb.ChangeGossipKeysRequest_Add{Add: key}})
	if err == nil {
		err = g.KeepSpareKey(text, gossipkey.ID(key))
	}
	return g.ReportSuccess(err, "added the key; next: weir gossip keys use %s", gossipkey.ID(key))
}

func useGossipKey(ctx context.Context, g *tlsdir.GossipFiles, nodes gossipNodes, id string) error {
	for _, n := range nodes {
		if !slices.Contains(n.Ids, id) {
			return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("node %s has no gossip key with that id: "+
				"first run `weir gossip keys add`", n.Node))
		}
	}
	err := changeGossipKeys(ctx, g.Env, nodes, &pb.ChangeGossipKeysRequest{Change: &pb.ChangeGossipKeysRequest_Use{Use: id}})
	if err == nil {
		err = g.InstallKey(id)
	}
	for _, old := range nodes[0].Ids {
		if old != id {
			return g.ReportSuccess(err, "the nodes use key %s; next: weir gossip keys remove %s", id, old)
		}
	}
	return g.ReportSuccess(err, "the nodes use key %s", id)
}

func removeGossipKey(ctx context.Context, g *tlsdir.GossipFiles, nodes gossipNodes, id string) error {
	if !slices.ContainsFunc(nodes, func(n gossipNode) bool { return slices.Contains(n.Ids, id) }) {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, errors.New("no node has a gossip key with that id: `weir gossip keys list` shows the ids"))
	}
	for _, n := range nodes {
		if n.Ids[0] == id {
			return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("node %s uses gossip key %s: "+
				"first run `weir gossip keys use` with another", n.Node, id))
		}
	}
	err := changeGossipKeys(ctx, g.Env, nodes, &pb.ChangeGossipKeysRequest{Change: &pb.ChangeGossipKeysRequest_Remove{Remove: id}})
	if err == nil {
		err = errors.Join(g.InstallKey(nodes[0].Ids[0]), g.RemoveSpareKey(id))
	}
	return g.ReportSuccess(err, "removed key %s; next: copy the new %s to every node", id, tlsdir.GossipFile)
}
