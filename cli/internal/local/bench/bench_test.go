//go:build linux

package bench

import (
	"strings"
	"testing"
	"time"
)

func TestQuickRunMissesNoFullSizeTarget(t *testing.T) {
	for quick, want := range map[bool]string{false: "2.00 x 1s, want <= 1.3      MISSED\n", true: "2.00 x 1s, not judged\n"} {
		var out strings.Builder
		b := &bench{Options: Options{Quick: quick}, out: textPrinter{&out}}
		b.printFullSizeFigure(atMostOf("checkout", 2*time.Second, time.Second, 1.3, ""))
		if !strings.HasSuffix(out.String(), want) || (len(b.missed) == 0) != quick {
			t.Errorf("quick %v: printed %q and missed %q, want %q", quick, &out, b.missed, want)
		}
	}
}
