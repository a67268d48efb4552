package api

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

func TestDisconnectedWorkerMustBeKnownToSupportDonors(t *testing.T) {
	sessions := leader.Sessions{
		Ready:    map[string]bool{"paused": false},
		Departed: map[string]jobkind.Features{"old": jobkind.Layers, "new": jobkind.AllFeatures, "unseen": 0},
	}
	for _, c := range []struct {
		name, version string
		want          bool
	}{
		{"paused", "dev", false}, {"old", "dev", true}, {"new", "dev", false},
		{"unseen", "0.8.0", true}, {"unseen", "v0.8.0-3-gabc1234", true}, {"unseen", "32415596", true}, {"unseen", "dev", true},
		{"unseen", "0.9.0", false}, {"unseen", "v0.9.0-3-gabc1234", false}, {"unseen", "0.10.0", false},
	} {
		if got := mayReturnWithoutDonors(&fsm.Worker{Name: c.name, Version: c.version}, sessions); got != c.want {
			t.Errorf("worker %s of version %s prevents borrowing: %v, want %v", c.name, c.version, got, c.want)
		}
	}
}
