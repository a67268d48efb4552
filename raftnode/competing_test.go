package raftnode

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCandidateYieldsOneRoundOfEachTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v competingCandidates
		for i, round := range []struct {
			term              uint64
			isCrossed, yields bool
		}{{2, false, false}, {2, true, true}, {2, true, false}, {3, false, false}, {3, true, true}} {
			asked := time.Now()
			time.Sleep(time.Second)
			if round.isCrossed {
				v.recordRequest()
			}
			for answer := range 2 {
				if got := v.yieldOnce(round.term, asked); got != round.yields {
					t.Errorf("round %d, answer %d: yields is %v, want %v", i, answer, got, round.yields)
				}
				time.Sleep(time.Second)
			}
		}
	})
}
