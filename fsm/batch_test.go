package fsm_test

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// A batch's events equal those of its results, however they are split into slices.
func TestBatchEventsMatchResults(t *testing.T) {
	s, g := fsm.New(), fsmtest.NewGenerator(11)
	for batch := range testenv.Shrink(t, 300, 100) {
		s.Begin()
		var want, got []fsm.Event
		for range batch {
			want = append(want, s.ApplyNext(g.Next(s)).Events...)
		}
		for _, events := range s.Events() {
			got = append(got, events...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("batch %d: %d events, want %d", batch, len(got), len(want))
		}
		if batch%7 == 0 {
			s = s.Clone()
		}
	}
}
