//go:build linux

package clustertest

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func TestStaleAnswersSayHowOldTheyMayBe(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	node := c.Followers()[0]
	near, err := c.Admin.At(c.clientAddresses(node), c.Admin.Pins())
	c.must(err)
	var warning string
	cl, err := client.New(near, client.Options{RetryFor: Timeout, Behind: func(line string) { warning = line }})
	c.must(err)
	defer cl.Close()
	read := func() (header metadata.MD) {
		warning = ""
		_, _ = cl.Admin().ListPools(c.Context(), &pb.ListPoolsRequest{Stale: true}, grpc.Header(&header)) // the node may not know the capability yet
		return header
	}
	c.Wait("an answer with its age and no warning", func() bool { return len(read().Get(reason.MetaLastContact)) == 1 && warning == "" })
	for _, other := range c.Nodes {
		if other != node {
			other.Stop()
		}
	}
	c.Wait("a warning", func() bool {
		read()
		return strings.HasPrefix(warning, "this may be out of date: node "+node.Name+" last heard from a leader ")
	})
}
