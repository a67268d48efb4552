//go:build linux

package clustertest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The client trusts the certificate of another cluster's node, and has its address. Each new client
// begins at a random address.
func TestAddressOfAnotherClusterFailsNoCall(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c, other := Start(t, Options{Nodes: 1}), Start(t, Options{Nodes: 1})
	addresses, pins := append(c.clientAddresses(), other.clientAddresses()...), slices.Concat(c.Admin.Pins(), other.Admin.Pins())
	withBoth := func(token capability.Token) capability.Capability {
		both, err := capability.New(token, addresses, pins)
		c.must(err)
		return both
	}
	newClient := func(token capability.Token) *client.Client {
		cl, err := client.New(withBoth(token), client.Options{RetryFor: Timeout / 2})
		c.must(err)
		t.Cleanup(func() { cl.Close() })
		return cl
	}
	c.StartWorker(withBoth(c.NewPool("p", nil).Token()), "p", "w1", 1, NewBuilds())
	ci := c.NewClient("ci").Token()
	for i := range 8 {
		name := fmt.Sprint("pool", i) // this call is not repeatable
		c.must(errorOf(newClient(c.Admin.Token()).Admin().CreatePool(c.Context(), &pb.CreatePoolRequest{Name: name})))
		reply, err := newClient(ci).Jobs().Submit(c.Context(), submit("p", name, "say", "hello"))
		c.must(err)
		c.Wait("the job's log to be complete", func() bool {
			last := jobAt(c, reply.Job).Last()
			return last != nil && last.Log != nil
		})
		c.must(errorOf(ReadLog(c.Context(), newClient(ci), fsm.JobID(reply.Job), 1)))
	}
	_, err := newClient(capability.NewToken()).Admin().ListPools(c.Context(), &pb.ListPoolsRequest{})
	if client.Reason(err) != reason.Unauthenticated {
		t.Errorf("a token that neither cluster knows: %v", err)
	}
}
