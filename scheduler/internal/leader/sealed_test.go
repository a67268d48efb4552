package leader

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// A job with sealed secrets goes, with the secrets, to a worker that holds the key. Until such a
// worker connects, the job waits with an explanation.
func TestSealedJobNeedsWorkerWithKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	sealed := &pb.JobSpec{
		Kind:   &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"true"}}},
		Sealed: &pb.SealedSecrets{Key: "k2", Ids: []string{"token"}},
	}
	holds := func(name string, keys ...string) *worker {
		h := workerHello(name, 4)
		h.Keys = keys
		return c.connect(h)
	}
	other := holds("other", "k1")
	if worker, release := c.leader.Suggest("p", "ci", sealed, 0); worker != "" {
		t.Errorf("a sealed job would ride to %q", worker)
	} else {
		release(false)
	}
	command := submit(sealed, "")
	command.GetSubmitJob().Sealed = []byte("box")
	waits := c.mustPropose(command).Job
	plain := c.submit(&pb.JobSpec{})
	if g := other.awaitGrant(); g.Job != uint64(plain) || g.Sealed != nil {
		t.Fatalf("granted %v, want job %d", g, plain)
	}
	if _, why, _, err := c.explain(waits); err != nil || why != "no connected worker of the pool has key k2, which the job's secrets are encrypted to" {
		t.Errorf("explained as %q, %v", why, err)
	}
	if g := holds("holder", "k1", "k2").awaitGrant(); g.Job != uint64(waits) || string(g.Sealed) != "box" {
		t.Errorf("granted %v, want job %d and its box", g, waits)
	}
}
