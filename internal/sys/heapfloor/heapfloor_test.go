package heapfloor

import (
	"runtime"
	"testing"
)

// countBallasts returns the size of the live heap, in whole ballasts.
func countBallasts() uint64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc / ballastBytes
}

func TestFloorLastsAsLongAsItsStreams(t *testing.T) {
	first, second := new(Stream), new(Stream)
	first.AddBytes(bulkBytes - 1)
	if n := countBallasts(); n != 0 {
		t.Errorf("little data has made %d ballasts", n)
	}
	first.AddBytes(1)
	second.AddBytes(bulkBytes)
	if n := countBallasts(); n != 1 {
		t.Errorf("two busy streams hold %d ballasts, want 1", n)
	}
	runtime.KeepAlive(first)
	runtime.KeepAlive(second)
	if n := countBallasts(); n != 0 {
		t.Errorf("%d ballasts have outlasted their streams", n)
	}
}
