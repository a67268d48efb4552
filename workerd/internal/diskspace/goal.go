package diskspace

import (
	"sync"
	"time"
)

const (
	// maxMargin is the percentage of a disk that a pruning frees beyond the limit, so that the next write
	// does not stop the worker again. A smaller limit is its own margin.
	maxMargin = 1.0
	// marginTimeout is how long jobs wait for the margin once the limit is reached.
	marginTimeout = 5 * time.Second
)

// goal follows the free space of one disk during one pruning.
type goal struct {
	pruner *Pruner
	cache  Cache // any of the disk's caches

	mu      sync.Mutex
	wanted  room      // the limit and its margin, for the bytes or inodes that have been short
	hadRoom time.Time // when the limit was first reached
}

func (p *Pruner) newGoal(c Cache) *goal {
	g := &goal{pruner: p, cache: c}
	g.hasRoom() // Note what is short, before anything is removed.
	return g
}

// hasRoom reports whether the disk has reached its limit.
func (g *goal) hasRoom() bool {
	hasRoom, _ := g.measureDisk()
	return hasRoom
}

// hasMargin reports whether the disk has reached its limit, and needs no more pruning for the margin.
func (g *goal) hasMargin() bool {
	_, hasMargin := g.measureDisk()
	return hasMargin
}

// hasHadRoom reports whether the disk was ever seen at or above its limit.
func (g *goal) hasHadRoom() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.hadRoom.IsZero()
}

func (g *goal) measureDisk() (hasRoom, hasMargin bool) {
	percent := g.pruner.requiredFreePercent(g.cache)
	minFree := g.pruner.MinFree
	sample := takeSample(g.cache.Dir)
	free := findRoom(sample.disk)
	limit := percent
	if sample.disk.Size > 0 {
		limit = max(percent, 100*float64(minFree)/float64(sample.disk.Size))
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// Only what has been short gets a margin: a few more inodes may cost many large results.
	if free.bytes < limit {
		g.wanted.bytes = limit + min(limit, maxMargin)
	}
	if free.inodes < limit {
		g.wanted.inodes = limit + min(limit, maxMargin)
	}
	if sample.describeCacheShortage(percent, minFree) != "" {
		return false, false
	}
	if g.hadRoom.IsZero() {
		g.hadRoom = time.Now()
	}
	isReached := free.bytes >= g.wanted.bytes && free.inodes >= g.wanted.inodes
	return true, isReached || time.Since(g.hadRoom) >= marginTimeout
}
