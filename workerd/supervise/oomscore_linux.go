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

	// How far a job's oom_score_adj lies above the worker's, with and without a reservation of its
	// memory.
	reservedOOMStep   = 10
	unreservedOOMStep = 350
)

// readOwnOOMScore returns the oom_score_adj that this process has started with.
var readOwnOOMScore = sync.OnceValue(func() int {
	text, _ := os.ReadFile(oomScoreFile) // if the file cannot be read, the score is 0, the default
	score, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return score
})

// JobOOMScore returns the oom_score_adj of a job. It is never below the worker's, since raising a
// score needs no privilege.
//
// When the machine runs out of memory, the kernel adds each process's share of the memory, in
// thousandths, to its score, and kills the process with the highest sum. The steps are therefore a
// compromise. A process outside the jobs, such as a Dockerfile's step, is killed before a tiny job
// once it has about a third of the memory. A job with a reservation outlives a job without one that
// takes all the rest, as long as it has less than two thirds.
//
// If the operator has lowered the worker's score below 0, only jobs with a reservation follow it,
// since their cgroups keep them from taking more than they have reserved.
func JobOOMScore(isReserved bool) int {
	if isReserved {
		return min(readOwnOOMScore()+reservedOOMStep, maxOOMScore)
	}
	return min(max(readOwnOOMScore(), 0)+unreservedOOMStep, maxOOMScore)
}

// ownOOMScore is the supervisor's oomScoreFile, or nil. It is opened early, since it belongs to root once the
// supervisor has forbidden tracing.
var ownOOMScore *os.File

func openOwnOOMScore() {
	readOwnOOMScore()
	ownOOMScore, _ = os.OpenFile(oomScoreFile, os.O_WRONLY, 0) // on error, commands run without their own score
}

// lendOOMScore sets the supervisor's own oom_score_adj until restore is called, so that a command
// inherits the score when it is forked.
func lendOOMScore(score int) (restore func()) {
	if score == 0 || ownOOMScore == nil {
		return func() {}
	}
	writeOOMScore(score)
	return func() { writeOOMScore(readOwnOOMScore()) }
}

// writeOOMScore sets the supervisor's score, with CAP_SYS_RESOURCE dropped for the write. With that
// capability, the kernel would also make the score the lowest that the command may choose, and
// container engines in a job fail if they cannot lower theirs.
func writeOOMScore(score int) {
	runtime.LockOSThread() // capabilities belong to a thread
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var own [2]unix.CapUserData
	if unix.Capget(&header, &own[0]) == nil && own[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0 {
		lesser := own
		lesser[0].Effective &^= 1 << unix.CAP_SYS_RESOURCE
		_ = unix.Capset(&header, &lesser[0])
		defer func() { _ = unix.Capset(&header, &own[0]) }() // the capability is still in the permitted set
	}
	_, _ = ownOOMScore.WriteString(strconv.Itoa(score))
}
