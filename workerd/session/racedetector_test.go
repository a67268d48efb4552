//go:build race

package session

import (
	"runtime"
	"testing"
)

// TestMain runs the tests on one CPU under the race detector. Go can crash there if two
// threads fire timers of one synctest bubble at once (https://go.dev/issue/78156), and these tests
// put whole pools of workers into a bubble. The detector does not need parallel threads to find races.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	m.Run()
}
