package client

import (
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/proto/reason"
)

// reportStaleState passes on a node's warning, in the header of an answer, that its state may be old.
func (n *notices) reportStaleState(header metadata.MD) {
	if why := header.Get(reason.MetaBehind); len(why) > 0 && n.behind != nil {
		n.behind("this may be out of date: " + why[0])
	}
}
