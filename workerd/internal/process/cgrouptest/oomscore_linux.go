package cgrouptest

import (
	"os"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

// ProtectWorker lowers this process's oom_score_adj as a worker does, until the test ends, and
// returns the score of ordinary jobs. It first raises the score, because a process needs no privilege
// to go back down. The test must not be parallel.
func ProtectWorker(t *testing.T) (ordinary int) {
	const file = "/proc/self/oom_score_adj"
	before, err := os.ReadFile(file)
	testenv.Must(t, err)
	if string(before) != "0\n" {
		t.Skipf("this process starts with the oom_score_adj %s", before)
	}
	restoreOwn := oomscore.Protect()
	testenv.Must(t, os.WriteFile(file, []byte("900"), 0))
	restoreRaised := oomscore.Protect()
	t.Cleanup(func() {
		restoreRaised()
		restoreOwn()
	})
	return 900
}
