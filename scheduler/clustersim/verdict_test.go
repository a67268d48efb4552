//go:build linux

package clustersim

import (
	"strings"
	"testing"
	"time"
)

func TestVerdictOnMissingSituations(t *testing.T) {
	var total totals
	for range representativeRun {
		if missing := total.listMissing(); missing != nil {
			t.Fatalf("%d histories are too few to miss %v", total.histories, missing)
		}
		total.add("lost-workers=1 moves=2 lacks-of-access=1")
	}
	if missing := total.listMissing(); len(missing) != 1 || missing[0] != "late-deliveries" {
		t.Errorf("the run misses %v", missing)
	}
}

func TestVerdictOnLateService(t *testing.T) {
	for name, c := range map[string]struct {
		outage            time.Duration
		mayBeLate         bool
		hasPassed, isLate bool
	}{
		"in-time":  {outage: 10 * time.Second, mayBeLate: true, hasPassed: true},
		"strict":   {outage: 40 * time.Second},
		"late":     {outage: 40 * time.Second, mayBeLate: true, hasPassed: true, isLate: true},
		"too-late": {outage: 130 * time.Second, mayBeLate: true, isLate: true},
	} {
		t.Run(name, func(t *testing.T) {
			result := runScenario(t, overWAN(threeNodes()), func(s *stage) {
				s.mayBeLate = c.mayBeLate
				for _, m := range s.machines {
					s.after(c.outage, s.cutOff(m).end)
				}
				s.requireService()
			})
			hasNoService := strings.Contains(result.linesWith(problemMark), "no-service")
			if result.hasPassed != c.hasPassed || hasNoService == c.hasPassed || result.isLate() != c.isLate {
				t.Errorf("passed: %v, late: %v\n%s", result.hasPassed, result.isLate(), result.describeFailure())
			}
		})
	}
}
