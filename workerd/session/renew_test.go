package session

import (
	"slices"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// After its capability is reloaded, a worker reconnects to the same leader and reports its new keys
// and its running attempts.
func TestRenewSendsNewKeysToLeader(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	auth := make(chan []string, 2)
	c.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		md, _ := metadata.FromIncomingContext(s.Context())
		auth <- md.Get(reason.MetaAuthorization)
		return l.Serve(s)
	})
	w := startSession(t, c, nil)
	if hello := receiveWithin(t, l.Hellos, "the hello"); len(hello.Keys) != 0 {
		t.Errorf("it holds %q", hello.Keys)
	}
	receiveWithin(t, auth, "the token")
	w.host.mu.Lock()
	w.host.running = []uint64{7}
	w.host.mu.Unlock()

	fresh, err := capability.New(capability.NewToken(), c.Addresses(), c.Capability(t).Pins())
	testenv.Must(t, err)
	w.Renew(fresh, []string{"k1", "k2"})
	hello := receiveWithin(t, l.Hellos, "the second hello")
	if !slices.Equal(hello.Keys, []string{"k1", "k2"}) ||
		!slices.EqualFunc(hello.Running, []uint64{7}, func(r *pb.RunningAttempt, lease uint64) bool { return r.Lease == lease }) {
		t.Errorf("the second hello: keys %q, running %v", hello.Keys, hello.Running)
	}
	if got := receiveWithin(t, auth, "the new token"); len(got) != 1 || got[0] != "Bearer "+fresh.Token().Reveal() {
		t.Error("it did not come with the new token")
	}
	testenv.WaitUntil(t, "the new link", func() bool { return w.Link() != nil })
}
