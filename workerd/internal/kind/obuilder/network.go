//go:build linux

package obuilder

import (
	"context"
	"io"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/attempt/sidelog"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
)

// runInNetwork runs the command of a step, in a new private network if it gets one.
func (b *build) runInNetwork(ctx context.Context, root string, c container.Command, out io.Writer) (container.Exit, error) {
	if !b.Networks.IsPrivate(c.Network) {
		return b.Sandbox().Run(ctx, root, c, out)
	}
	log := sidelog.New(out)
	defer log.Flush()
	if c.Network == spec.HostNetwork {
		log.Note(privatenet.ReplacedNote)
	}
	n, err := b.Networks.Open(ctx, log.Note)
	if err != nil {
		return container.Exit{}, err
	}
	defer n.Close()
	c.Join = container.JoinPrivate(n)
	return b.Sandbox().Run(ctx, root, c, log)
}
