package gcpace

import (
	"runtime"
	"runtime/metrics"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const mb = 1 << 20

func TestRoomFollowsGrowth(t *testing.T) {
	for _, c := range []struct {
		name         string
		growth, live uint64
		want         int
	}{
		{"before the first collection", 0, 0, 100},
		{"small and idle", 0, 10 * mb, 100},
		{"large and idle", 2 * mb, 400 * mb, 20},
		{"large and busy", 20 * mb, 400 * mb, 60},
		{"just below Go's own", 39 * mb, 400 * mb, 100},
		{"never above it", 4000 * mb, 400 * mb, 100},
	} {
		if got := choosePercent(c.growth, c.live); got != c.want {
			t.Errorf("%s: %d %%, want %d", c.name, got, c.want)
		}
	}
}

func currentPercent() uint64 {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

func TestQuietProcessCollectsSooner(t *testing.T) {
	t.Setenv("GOGC", "")
	live := make([]byte, 200*mb)
	runtime.GC()
	stop := Start()
	testenv.WaitUntil(t, "less room for garbage", func() bool { return currentPercent() == percentStep })
	stop()
	if got := currentPercent(); got != defaultPercent {
		t.Errorf("after the end: %d %%", got)
	}
	runtime.KeepAlive(live)
}
