package session

import (
	"testing"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

func TestOldLeaderIsRetriedAndGrantsNothing(t *testing.T) {
	c := sessiontest.Start(t, 1)
	old := sessiontest.NewLeader(c.Addresses()...)
	old.Welcome.FeatureLevel = release.BaseLevel - 1
	c.Nodes[0].OnSession(old.Serve)
	startSession(t, c, nil)
	receiveWithin(t, old.Hellos, "a hello")
	if again := receiveWithin(t, old.Hellos, "another hello"); again.Status.Ready {
		t.Error("the worker asks an old leader for jobs")
	}

	upgraded := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(upgraded.Serve)
	for isReady := false; !isReady; {
		isReady = testenv.Receive(t, upgraded.Ups).GetStatus().GetReady()
	}
}
