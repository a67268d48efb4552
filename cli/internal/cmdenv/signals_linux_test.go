//go:build !cgo

package cmdenv

import (
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// The race that this test looks for needs a busy machine.
func TestAwaitPendingSignalsMissesNone(t *testing.T) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	defer signal.Stop(signals)
	for round := range testenv.Shrink(t, 2000, 20) {
		testenv.Must(t, syscall.Kill(os.Getpid(), syscall.SIGUSR1))
		AwaitPendingSignals()
		if len(signals) == 0 {
			t.Fatalf("round %d: the signal has not reached its channel", round)
		}
		<-signals
	}
}
