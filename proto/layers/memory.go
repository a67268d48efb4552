package layers

import (
	"runtime/debug"
	"sync"
)

const (
	largeTreeFiles     = 50_000
	largeTreeGCPercent = 25
)

// garbageLimit is shared, since a worker may work on several large trees at once.
var garbageLimit struct {
	mu           sync.Mutex
	users        int
	usualPercent int
}

// LimitGarbage makes the garbage collector run more often during work on a large tree, until release is called. Each
// system call leaves some garbage, which would otherwise grow to the size of the tree's lists.
func LimitGarbage(files int) (release func()) {
	if files < largeTreeFiles {
		return func() {}
	}
	g := &garbageLimit
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.users++; g.users == 1 {
		g.usualPercent = debug.SetGCPercent(largeTreeGCPercent)
	}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.users--; g.users == 0 {
			debug.SetGCPercent(g.usualPercent)
		}
	}
}
