//go:build linux

package obuilder

import (
	"context"
	"io"

	"github.com/weirbuild/weir/proto/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/privatenet"
	"github.com/weirbuild/weir/workerd/internal/sidelog"
)

// JoinPrivate describes a private network to a sandbox. The names lead to its loopback interface.
func JoinPrivate(n *privatenet.Network, names ...string) *JoinedNetwork {
	return &JoinedNetwork{Path: n.Path(), Hosts: n.Hosts(append(names, Hostname)...), Resolver: n.Resolver()}
}

// runInNetwork runs the command of a step, in a new private network if it gets one.
func (b *build) runInNetwork(ctx context.Context, root string, c Command, out io.Writer) (Exit, error) {
	if !b.Networks.IsPrivate(c.Network) {
		return b.sandbox.Run(ctx, root, c, out)
	}
	log := sidelog.New(out)
	defer log.Flush()
	if c.Network == spec.HostNetwork {
		log.Note(privatenet.ReplacedNote)
	}
	n, err := b.Networks.Open(ctx, log.Note)
	if err != nil {
		return Exit{}, err
	}
	defer n.Close()
	c.Join = JoinPrivate(n)
	return b.sandbox.Run(ctx, root, c, log)
}
