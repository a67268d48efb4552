package plan

import (
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
)

func TestAtMostOnceJobAvoidsWorkersThatHandBack(t *testing.T) {
	p := New(Policy{}, fixedHistory{})
	p.Resume()
	p.Join(Worker{Name: "spot", Slots: 4, Features: jobkind.AtMostOnce, HandsBack: true})
	p.Join(Worker{Name: "steady", Slots: 1, Features: jobkind.AtMostOnce})
	p.Queue(Job{ID: 1, Need: Need{Features: jobkind.AtMostOnce}})
	p.Queue(Job{ID: 2, Need: Need{Features: jobkind.AtMostOnce}})
	p.Queue(Job{ID: 3})
	checkNewGrants(t, p, "1:steady 3:spot")
	p.SetInactive("steady", "is draining")
	checkNewGrants(t, p, "2:spot")
}
