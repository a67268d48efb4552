package supervise

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	oomScoreFile = "/proc/self/oom_score_adj"
	maxOOMScore  = 1000
)

// readOwnOOMScore returns the oom_score_adj that this process has started with.
var readOwnOOMScore = sync.OnceValue(func() int {
	text, _ := os.ReadFile(oomScoreFile) // without it, the default
	score, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return score
})

// JobOOMScore returns the oom_score_adj of a job. When the machine runs out of memory, the kernel then takes a job
// that has asked for none first, and the worker last. Scores only rise, which needs no privilege.
//
// The kernel adds a process's part of the memory, in thousandths. So the order holds while a job with a reservation has
// less than three quarters of the machine, and the worker less than a quarter. A request that is not reserved may be
// a generous ceiling. It counts for only a tenth, or small jobs would die for such a job without freeing anything.
func JobOOMScore(hasMemoryRequest, isReserved bool) int {
	switch {
	case isReserved:
	case hasMemoryRequest:
		return max(readOwnOOMScore(), maxOOMScore-maxOOMScore/10)
	default:
		return maxOOMScore
	}
	worker := max(0, readOwnOOMScore())
	return worker + (maxOOMScore-worker+3)/4
}

// ownOOMScore is the supervisor's oomScoreFile, or nil. It is opened early, since it belongs to root once the
// supervisor has forbidden tracing.
var ownOOMScore *os.File

func openOwnOOMScore() {
	readOwnOOMScore()
	ownOOMScore, _ = os.OpenFile(oomScoreFile, os.O_WRONLY, 0) // commands can run without a score
}

// lendOOMScore gives the supervisor a score until restore is called, so that a command has it from its first moment.
func lendOOMScore(score int) (restore func()) {
	if score == 0 || ownOOMScore == nil {
		return func() {}
	}
	writeOOMScore(score)
	return func() { writeOOMScore(readOwnOOMScore()) }
}

// writeOOMScore sets the supervisor's score without CAP_SYS_RESOURCE. With it, the kernel would also make the
// score the lowest that the command may choose, and container engines in a job fail if they cannot lower theirs.
func writeOOMScore(score int) {
	runtime.LockOSThread() // capabilities belong to a thread
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var own [2]unix.CapUserData
	if unix.Capget(&header, &own[0]) == nil && own[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0 {
		lesser := own
		lesser[0].Effective &^= 1 << unix.CAP_SYS_RESOURCE
		_ = unix.Capset(&header, &lesser[0])
		defer func() { _ = unix.Capset(&header, &own[0]) }() // it is still permitted
	}
	_, _ = ownOOMScore.WriteString(strconv.Itoa(score))
}
