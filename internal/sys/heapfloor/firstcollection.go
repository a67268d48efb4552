package heapfloor

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync/atomic"
)

const (
	usualPercent = 100
	// delayingPercent raises the goal of the first collection from 4 MB to 32 MB.
	delayingPercent = 800
)

var isDelaying atomic.Bool

// DelayFirstCollection lets the heap grow to 32 MB before it is first collected. Starting the program takes
// about 4 MB, Go's usual goal, so most commands then end without any collection. Later collections come as usual.
// It does nothing if the user has set GOGC.
func DelayFirstCollection() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(delayingPercent)
	isDelaying.Store(true)
	runtime.AddCleanup(new([64]byte), func(struct{}) { EndDelay() }, struct{}{}) // the first collection frees it
}

// EndDelay undoes DelayFirstCollection. A daemon calls it, since it would gain nothing, and hold more memory.
// So must code that sets the collector's percentage itself.
func EndDelay() {
	if isDelaying.Swap(false) {
		debug.SetGCPercent(usualPercent)
	}
}
