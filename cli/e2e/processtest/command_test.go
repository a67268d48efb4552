//go:build linux

package processtest

import (
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// answer is the output and exit code of a command.
type answer struct {
	weirtest.Result
	took time.Duration
}

// command is a running weir process.
type command struct {
	w     *world
	cmd   *exec.Cmd
	out   *weirtest.Buffer
	err   *weirtest.Buffer
	done  chan struct{}
	begun time.Time
	took  time.Duration
}

// startWeir starts weir with args and the capability in capFile.
func (w *world) startWeir(capFile string, args ...string) *command {
	w.t.Helper()
	return w.startWeirWithStdout(nil, capFile, args...)
}

// startWeirWithStdout is like startWeir, but sends standard output to stdout.
func (w *world) startWeirWithStdout(stdout io.Writer, capFile string, args ...string) *command {
	w.t.Helper()
	cmd := exec.Command(w.program, args...)
	cmd.Stdout = stdout
	return w.launch(cmd, capFile)
}

// userCacheDir returns the cache directory for weir commands. It is next to the test's weir binary,
// and is removed with it.
func (w *world) userCacheDir() string {
	return filepath.Join(filepath.Dir(weirtest.Program(w.t)), "cache")
}

// launch starts a command.
func (w *world) launch(cmd *exec.Cmd, capFile string) *command {
	w.t.Helper()
	c := &command{w: w, cmd: cmd, out: &weirtest.Buffer{}, err: &weirtest.Buffer{}, done: make(chan struct{}), begun: time.Now()}
	c.cmd.Env = append(cmd.Environ(), "WEIR_CAPABILITY="+capFile, "XDG_CACHE_HOME="+w.userCacheDir())
	c.cmd.Stderr = c.err
	if c.cmd.Stdout == nil {
		c.cmd.Stdout = c.out
	}
	w.Must(c.cmd.Start())
	go func() { // ends with the process
		defer close(c.done)
		_ = c.cmd.Wait() // wait reports the exit code
		c.took = time.Since(c.begun)
	}()
	w.t.Cleanup(func() {
		_ = c.cmd.Process.Kill() // the process may have ended
		testenv.Receive(w.t, c.done)
	})
	return c
}

func (c *command) signal(s syscall.Signal) {
	c.w.t.Helper()
	c.w.Must(c.cmd.Process.Signal(s))
}

// job returns the id of the job that the command follows, from its standard error. Other lines may
// come first, for example if there was no leader at the start.
func (c *command) job() uint64 {
	c.w.t.Helper()
	line := regexp.MustCompile(`(?m)^weir: job (\d+)\b`)
	// Wait for the line: standard error is read separately from standard output, and may lag
	// behind.
	c.w.WaitUntil("the job's number", func() bool { return c.hasExited() || line.MatchString(c.err.String()) })
	found := line.FindStringSubmatch(c.err.String())
	if found == nil {
		c.w.t.Fatalf("no job in %q", c.err)
	}
	id, err := strconv.ParseUint(found[1], 10, 64)
	c.w.Must(err)
	return id
}

// hasExited reports whether the command has exited.
func (c *command) hasExited() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// wait waits for the command to exit, and returns its result.
func (c *command) wait() answer {
	c.w.t.Helper()
	select {
	case <-c.done:
	case <-time.After(testTimeout):
		c.w.t.Fatalf("weir %s did not end within %v; it said:\n%s%s", strings.Join(c.cmd.Args[1:], " "), testTimeout, c.out, c.err)
	}
	return answer{weirtest.Result{Out: c.out.String(), Err: c.err.String(), Code: c.cmd.ProcessState.ExitCode()}, c.took}
}

// weir runs a command until it exits. On a busy machine an election can outlast the command's own
// retries, so the command is run again if it found no leader. weir submit is never run again: its
// own retries must be enough.
func (w *world) weir(capFile string, args ...string) answer {
	w.t.Helper()
	return w.repeatWhile(capFile, args, func(a answer) bool { return w.countRepeat(args, a, foundNoLeader(args, a)) })
}

// repeatedCommands counts, by test, the commands that were run again because the cluster did not answer.
var repeatedCommands = struct {
	sync.Mutex
	byTest map[string]int
}{byTest: map[string]int{}}

// countRepeat logs and counts a command that is about to be repeated, if again is true. It returns
// again unchanged.
func (w *world) countRepeat(args []string, a answer, again bool) bool {
	if again {
		w.t.Logf("weir %s is run again after: %s", args[0], a.Err)
		repeatedCommands.Lock()
		defer repeatedCommands.Unlock()
		repeatedCommands.byTest[w.t.Name()]++
	}
	return again
}

// printRepeats prints how many commands each test had to repeat, because repeats can hide needless
// elections. The report of make test shows these lines.
func printRepeats() {
	for _, test := range slices.Sorted(maps.Keys(repeatedCommands.byTest)) {
		fmt.Printf("note: %s: commands run again because the cluster did not answer: %d\n", test, repeatedCommands.byTest[test])
	}
}

func foundNoLeader(args []string, a answer) bool {
	return a.Code == 3 && args[0] != "submit" && strings.Contains(a.Err, "no leader") && strings.Contains(a.Err, "nothing was changed")
}

// repeatWhile runs a command while again says so, for at most testTimeout, and returns the last answer.
func (w *world) repeatWhile(capFile string, args []string, again func(answer) bool) answer {
	w.t.Helper()
	for begun, tick := time.Now(), time.Tick(50*time.Millisecond); ; <-tick {
		if a := w.startWeir(capFile, args...).wait(); !again(a) || time.Since(begun) > testTimeout {
			return a
		}
	}
}

// repeatable matches the commands that may run twice, even if the first run has had its effect.
var repeatable = regexp.MustCompile(`^(status|jobs|logs|audit|monitor|\w+ (list|show|explain|pause|unpause)|` +
	`cap refresh|client set-\S+|raft (autopilot|promote)|snapshot save)( |$)`)

// awaitOutput repeats a command with the admin capability until its output contains all parts. Runs
// of white space count as one space.
func (w *world) awaitOutput(line string, parts ...string) {
	w.t.Helper()
	lacks := func(a answer) bool {
		out := strings.Join(strings.Fields(a.Out), " ")
		return a.Code != 0 || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) })
	}
	if a := w.repeatWhile(w.AdminFile, strings.Fields(line), lacks); lacks(a) {
		w.t.Fatalf("weir %s does not say %q: exit code %d\n%s%s", line, parts, a.Code, a.Out, a.Err)
	}
}

// waitForExplanation waits until weir job explain prints all parts. After an election it gives
// other reasons until the workers have reconnected.
func (w *world) waitForExplanation(job uint64, parts ...string) {
	w.t.Helper()
	w.awaitOutput("job explain "+strconv.FormatUint(job, 10), parts...)
}

// ok runs a command that must succeed and returns its output. If the command is repeatable, ok also
// waits for a cluster that is not ready or has lost its leader during the call.
func (w *world) ok(capFile string, args ...string) string {
	w.t.Helper()
	a := w.repeatWhile(capFile, args, func(a answer) bool {
		return w.countRepeat(args, a, foundNoLeader(args, a) || (a.Code == 3 && repeatable.MatchString(strings.Join(args, " "))))
	})
	if a.Code != 0 {
		w.t.Fatalf("weir %s: exit code %d\n%s%s", strings.Join(args, " "), a.Code, a.Out, a.Err)
	}
	return a.Out
}

// checkRefused checks a command's exit code, and that its standard error contains all of says.
func (w *world) checkRefused(a answer, code int, says ...string) {
	w.t.Helper()
	if a.Code != code {
		w.t.Errorf("exit code %d, not %d: %s", a.Code, code, a.Err)
	}
	for _, part := range says {
		if !strings.Contains(a.Err, part) {
			w.t.Errorf("%q does not say %q", a.Err, part)
		}
	}
}
