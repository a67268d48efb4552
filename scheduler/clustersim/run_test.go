//go:build linux

package clustersim

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

var (
	firstSeed  = flag.Uint64("seed", 1, "the first seed; odd seeds run at level raft, and even seeds at level cluster")
	seedCount  = flag.Uint64("seeds", 0, "how many histories to run")
	onlyFaults = flag.String("faults", "", "use only these kinds of fault, separated by commas")
	logsDir    = flag.String("logs", "", "keep the log of each failed or late history in this directory")
	maxLate    = flag.Int("late", 0, "how many histories may serve after more than 30 s, but within 120 s")
	keepAll    = flag.Bool("keep-all", false, "with -logs, also keep the logs of histories that pass")
)

// childVariable is set in the process that runs one history.
const childVariable = "WEIR_SIMULATION_CHILD"

func TestHistories(t *testing.T) {
	count := *seedCount
	if count == 0 {
		t.Skip("random histories: make simulate")
	}
	if *onlyFaults != "" {
		for name := range strings.SplitSeq(*onlyFaults, ",") {
			if !slices.ContainsFunc(faultKinds, func(k faultKind) bool { return k.name == name }) {
				t.Fatalf("-faults: %q is not a kind of fault; docs/simulation.md lists them", name)
			}
		}
	}
	var total totals
	var late atomic.Int64
	t.Cleanup(func() {
		fmt.Println(&total)
		if missing := total.listMissing(); len(missing) > 0 && *onlyFaults == "" {
			t.Errorf("no history had any of these: %s", strings.Join(missing, ", "))
		}
		if late.Load() > int64(*maxLate) {
			t.Errorf("%d histories were late, and at most %d may be", late.Load(), *maxLate)
		}
	})
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			result := runInChild(t, seed, playRandomHistory)
			total.add(result.linesWith(summaryMark))
			if !result.hasPassed {
				t.Fatalf("seed %d fails; try it again with: make simulate SEED=%d SEEDS=1\n%s", seed, seed, result.describeFailure())
			}
			if result.isLate() {
				late.Add(1)
				fmt.Printf("seed %d is late: %s\nIts log: %s\n", seed, result.linesWith(lateMark), cmp.Or(result.logFile, "use -logs to keep it"))
			}
			t.Log(result.linesWith(summaryMark))
		})
	}
}

// childResult is what the process of one history has printed.
type childResult struct {
	hasPassed bool
	output    string
	logFile   string // empty: the output is not kept
}

func (r childResult) isLate() bool { return r.linesWith(lateMark) != "" }

// runInChild runs the current test again in a new process, where it calls play and does not return.
// A process of its own makes a node's panic a result like any other, and ends all goroutines.
func runInChild(t *testing.T, seed uint64, play func(seed uint64, dir string)) childResult {
	if os.Getenv(childVariable) != "" {
		playInBubble(t, seed, play)
	}
	t.Parallel()
	program, err := os.Executable()
	testenv.Must(t, err)
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	child := exec.CommandContext(t.Context(), program, "-test.run", pattern, "-test.timeout", "15m")
	if !testenv.IsShrunk(t) { // a quick run takes no flags
		child.Args = append(child.Args, "-seed", fmt.Sprint(seed), "-seeds", "1", "-faults", *onlyFaults, "-late", fmt.Sprint(*maxLate))
	}
	// One CPU makes runs of a seed more alike. Post-quantum key exchanges would only cost time.
	child.Env = append(os.Environ(), childVariable+"="+t.TempDir(), "GOMAXPROCS=1", "GOGC=400", "GORACE=halt_on_error=1",
		"GODEBUG=randseednop=0,asyncpreemptoff=1,tlsmlkem=0,gcshrinkstackoff=1")
	output, err := child.CombinedOutput()
	result := childResult{output: string(output)}
	result.hasPassed = err == nil && result.linesWith(summaryMark) != ""
	if *logsDir != "" && (*keepAll || !result.hasPassed || result.isLate()) {
		result.logFile = filepath.Join(*logsDir, strings.ReplaceAll(t.Name(), "/", "-")+".log")
		testenv.Must(t, os.MkdirAll(*logsDir, 0o755))
		testenv.Must(t, os.WriteFile(result.logFile, output, 0o644))
	}
	return result
}

// playInBubble runs play as the director. The process ends in world.finish.
func playInBubble(t *testing.T, seed uint64, play func(seed uint64, dir string)) {
	cryptotest.SetGlobalRandom(t, seed)
	//lint:ignore SA1019 hashicorp/raft takes its timeouts from the global source
	rand.Seed(int64(seed))
	go watchForStoppedClock()
	synctest.Test(t, func(*testing.T) { play(seed, os.Getenv(childVariable)) })
}

// endProcess ends the child at once. Package testing does not allow os.Exit(0).
func endProcess(code int) { syscall.Exit(code) }

// directorSteps counts the director's actions, for a goroutine outside the bubble.
var directorSteps atomic.Uint64

// watchForStoppedClock ends the process if the fake clock can no longer move. That happens if a
// goroutine loops without waiting. It also happens if one goroutine holds a sync.Mutex while it waits
// for a timer, and another waits for that mutex.
func watchForStoppedClock() {
	const interval, longestStep = 3 * time.Second, 3 * time.Minute
	isBusy := regexp.MustCompile(`\[(running|runnable|syscall|GC|preempted)[^\]]*synctest bubble`)
	waitsForMutex := regexp.MustCompile(`\[sync.(RW)?Mutex[^\]]*synctest bubble`)
	var steps uint64
	var stopped time.Duration
	for range time.Tick(interval) {
		if now := directorSteps.Load(); now != steps {
			steps, stopped = now, 0
			continue
		}
		stopped += interval
		buffer := make([]byte, 64<<20)
		stacks := string(buffer[:runtime.Stack(buffer, true)])
		switch {
		case stopped > longestStep:
			failWithStacks("these goroutines never wait", isBusy, stacks)
		case !isBusy.MatchString(stacks) && waitsForMutex.MatchString(stacks) && stopped > interval:
			failWithStacks("use syncs.WaitMutex for the mutex that these goroutines wait for", waitsForMutex, stacks)
		}
	}
}

func failWithStacks(why string, culprits *regexp.Regexp, stacks string) {
	fmt.Println("fatal: the fake clock has stopped:", why)
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		if culprits.MatchString(stack) {
			fmt.Printf("%s\n\n", stack)
		}
	}
	fmt.Printf("All goroutines:\n%s\n", stacks)
	endProcess(2)
}

// linesWith returns the lines of the output that have a mark, without the mark.
func (r childResult) linesWith(mark string) string {
	var found []string
	for line := range strings.Lines(r.output) {
		if before, after, ok := strings.Cut(line, mark); ok {
			found = append(found, before+strings.TrimSpace(after))
		}
	}
	return strings.Join(found, "\n")
}

// shownLines is how many lines of the account, and of a crash, a failure shows.
const shownLines = 25

// describeFailure returns the last faults before the first problem, and all problems or the crash.
func (r childResult) describeFailure() string {
	beforeProblem, _, _ := strings.Cut(r.output, problemMark)
	account := strings.Split(childResult{output: beforeProblem}.linesWith(accountMark), "\n")
	if hidden := len(account) - shownLines; hidden > 1 {
		account = append([]string{account[0], fmt.Sprintf("          (%d lines left out)", hidden-1)}, account[hidden:]...)
	}
	lines := append(account, r.linesWith(problemMark))
	if at := regexp.MustCompile(`(?m)^(panic|fatal|WARNING: DATA RACE)`).FindStringIndex(r.output); at != nil {
		crash := strings.Split(r.output[at[0]:], "\n")
		lines = append(lines, crash[:min(len(crash), shownLines)]...)
	}
	if r.logFile != "" {
		lines = append(lines, "The logs of all nodes and workers are in "+r.logFile)
	}
	return strings.Join(lines, "\n")
}
