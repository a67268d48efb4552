package client

import (
	"testing"
	"time"
)

func TestParallelismGrowsOnlyOnAFastDistantLink(t *testing.T) {
	var p parallelism
	for _, link := range []struct {
		name             string
		bytes            int64
		piece, roundTrip time.Duration
		want             int
	}{
		{"near", 4 << 20, 30 * time.Millisecond, 2 * time.Millisecond, minParallelPieces},
		{"distant", 4 << 20, 250 * time.Millisecond, 100 * time.Millisecond, maxParallelPieces},
		{"distant and slow", 4 << 20, 20 * time.Second, 100 * time.Millisecond, minParallelPieces},
		{"small pieces on that slow link", 2000, 110 * time.Millisecond, 100 * time.Millisecond, minParallelPieces},
	} {
		for range 2 * maxParallelPieces {
			p.recordPiece(link.bytes, link.piece, link.roundTrip)
		}
		if got := p.countPieces(); got != link.want {
			t.Errorf("%s: got %d pieces at once, want %d", link.name, got, link.want)
		}
	}
	p.recordPiece(4<<20, 250*time.Millisecond, 100*time.Millisecond)
	p.recordFailure()
	if got := p.countPieces(); got != minParallelPieces {
		t.Errorf("after a failure: got %d pieces at once", got)
	}
}
