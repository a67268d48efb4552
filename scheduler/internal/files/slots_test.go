package files

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestSlotsLeaveRoomForOtherParties(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slots{total: 2, each: 1, maxWaiting: 2}
		release, _ := s.acquire(t.Context(), "greedy")
		var second func()
		go func() { second, _ = s.acquire(t.Context(), "greedy") }()
		synctest.Wait()
		if _, err := s.acquire(t.Context(), "greedy"); err == nil || second != nil {
			t.Fatal("one party got two slots, or the whole queue")
		}
		releaseOther, err := s.acquire(t.Context(), "other")
		testenv.Must(t, err)
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := s.acquire(gone, "third"); err == nil {
			t.Fatal("three transfers run in two slots")
		}
		release()
		synctest.Wait()
		second()
		releaseOther()
		if s.used != 0 || len(s.usedBy) != 0 || len(s.waiting) != 0 {
			t.Errorf("left: %d used, %v, %d waiting", s.used, s.usedBy, len(s.waiting))
		}
	})
}
