package heapfloor

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func readPercent() uint64 {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

func TestDelayOfFirstCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(usualPercent))
	t.Setenv("GOGC", "100")
	DelayFirstCollection()
	if got := readPercent(); got != usualPercent {
		t.Errorf("the user's setting has become %d", got)
	}

	t.Setenv("GOGC", "")
	for name, end := range map[string]func(){"a daemon's start": EndDelay, "a collection": runtime.GC} {
		testenv.WaitUntil(t, "the delay begins", func() bool { // an earlier collection's cleanup may end it at once
			DelayFirstCollection()
			return readPercent() == delayingPercent
		})
		end()
		testenv.WaitUntil(t, name+" ends the delay", func() bool { return readPercent() == usualPercent })
	}
}
