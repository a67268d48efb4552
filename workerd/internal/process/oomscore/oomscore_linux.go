package oomscore

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

const (
	scoreFile = "/proc/self/oom_score_adj"
	maxScore  = 1000
	minScore  = -999 // with -1000, the kernel could never kill the process

	// protection is how far the worker lowers its score.
	protection = 900
)

// own is this process's score.
var own struct {
	mu       sync.Mutex
	file     *os.File // nil if it cannot be written
	ordinary int      // the score of any other process: the one at the start, but at least 0
	score    int      // the score while no child is being started
	starts   int      // calls of Start that are under way
}

// Open reads this process's score. Call it before forbidding tracing, after which only root can open
// the score's file.
var Open = sync.OnceFunc(func() {
	own.file, _ = os.OpenFile(scoreFile, os.O_WRONLY, 0) // on error, no score is changed
	own.score = readScore()
	own.ordinary = max(own.score, 0)
})

func readScore() (score int) {
	text, _ := os.ReadFile(scoreFile) // if the file cannot be read, the score is 0, the default
	_, _ = fmt.Sscan(string(text), &score)
	return score
}

// Protect lowers the worker's score until restore is called, if the kernel allows that. From then
// on, the worker must start every child with Start.
func Protect() (restore func()) {
	Open()
	own.mu.Lock()
	defer own.mu.Unlock()
	before := readScore()
	own.ordinary = max(before, 0)
	writeScore(min(before, max(before-protection, minScore)))
	own.score = readScore()
	return func() {
		own.mu.Lock()
		defer own.mu.Unlock()
		own.score = before
		own.ordinary = max(before, 0)
		writeScore(before)
	}
}

// Start starts cmd with the ordinary score. A child inherits its parent's score, so the worker
// gives up its protection for that moment.
func Start(cmd *exec.Cmd) error {
	Open()
	addStarts(1)
	defer addStarts(-1)
	return cmd.Start()
}

func addStarts(count int) {
	own.mu.Lock()
	defer own.mu.Unlock()
	own.starts += count
	switch {
	case own.score == own.ordinary:
	case own.starts > 0:
		writeScore(own.ordinary)
	default:
		writeScore(own.score)
	}
}

// ForJob returns the score of a job. It is far enough above the worker's that the kernel kills the job
// first. Only a job with a reservation gets less than the ordinary score, since its cgroup keeps it
// from taking more than it has reserved.
func ForJob(isReserved bool) int {
	Open()
	share := measureOwnShare()
	own.mu.Lock()
	defer own.mu.Unlock()
	aboveWorker := min(own.score+share, maxScore)
	if isReserved {
		return aboveWorker
	}
	return max(aboveWorker, own.ordinary)
}

var machineMemory = sync.OnceValues(func() (int64, error) { return cgroup.FindMemory(cgroup.Machine) })

// measureOwnShare returns this process's share of the machine's memory in thousandths, rounded up.
func measureOwnShare() int {
	memory, err := machineMemory()
	if err != nil {
		return 1
	}
	var pages, residentPages int64
	text, _ := os.ReadFile("/proc/self/statm") // without a size, the result is the least share
	_, _ = fmt.Sscan(string(text), &pages, &residentPages)
	return int(1000*residentPages*int64(os.Getpagesize())/memory) + 1
}

// Lend sets a supervisor's own score until restore is called, so that a command inherits the score
// when it is forked.
func Lend(score int) (restore func()) {
	writeScore(score)
	return func() { writeScore(own.score) }
}

// writeScore sets this process's score, unless the kernel forbids that.
//
// A write with CAP_SYS_RESOURCE also makes the score the lowest that later children may choose.
// That keeps an ordinary job from taking the worker's score. But a score above the ordinary one is
// written without the capability, since container engines in a job fail if they cannot lower theirs.
func writeScore(score int) {
	runtime.LockOSThread() // capabilities belong to a thread
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	if score > own.ordinary && unix.Capget(&header, &caps[0]) == nil && caps[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0 {
		lesser := caps
		lesser[0].Effective &^= 1 << unix.CAP_SYS_RESOURCE
		_ = unix.Capset(&header, &lesser[0])
		defer func() { _ = unix.Capset(&header, &caps[0]) }() // the capability is still in the permitted set
	}
	_, _ = own.file.WriteString(strconv.Itoa(score))
}
