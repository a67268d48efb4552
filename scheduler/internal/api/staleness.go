package api

import (
	"fmt"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// stalenessHeader is the header of an answer from a node's own state. It says how old the answer may be.
func stalenessHeader(st raftnode.Status) metadata.MD {
	md := metadata.MD{}
	heard := "has not heard from a leader since it started"
	if st.LastContact >= 0 {
		md.Set(reason.MetaLastContact, fmt.Sprint(st.LastContact.Milliseconds()))
		heard = fmt.Sprintf("last heard from a leader %v ago", st.LastContact.Round(100*time.Millisecond))
	}
	if !st.Ready {
		md.Set(reason.MetaBehind, fmt.Sprintf("node %s %s (%s)", st.Self.Name, heard, st.Why))
	}
	return md
}
