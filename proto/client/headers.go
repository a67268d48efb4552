package client

import (
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/proto/reason"
)

// reportHeader calls Options.Behind if the reply's header warns that the node's state may be
// out of date, and Options.Expiring if it warns of the capability's expiry.
func (n *notices) reportHeader(header metadata.MD) {
	if why := header.Get(reason.MetaBehind); len(why) > 0 && n.behind != nil {
		n.behind("this may be out of date: " + why[0])
	}
	if warning := header.Get(reason.MetaExpiry); len(warning) > 0 && n.expiring != nil && !n.hasWarned.Swap(true) {
		n.expiring(warning[0])
	}
}
