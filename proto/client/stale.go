package client

import (
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/proto/reason"
)

// reportStaleState calls Options.Behind if the reply's header warns that the node's state may be
// out of date.
func (n *notices) reportStaleState(header metadata.MD) {
	if why := header.Get(reason.MetaBehind); len(why) > 0 && n.behind != nil {
		n.behind("this may be out of date: " + why[0])
	}
}
