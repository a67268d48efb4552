package supervise

import (
	"os"
	"strconv"
	"strings"
	"sync"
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
// The kernel adds a process's part of the memory, in thousandths. So the order holds while a job with a request has
// less than three quarters of the machine, and the worker less than a quarter.
func JobOOMScore(hasMemoryRequest bool) int {
	if !hasMemoryRequest {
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
	_, _ = ownOOMScore.WriteString(strconv.Itoa(score))
	return func() { _, _ = ownOOMScore.WriteString(strconv.Itoa(readOwnOOMScore())) }
}
