package consoletest

import (
	"bytes"
	"crypto/rand"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/supervise"
)

// CheckAll runs all checks as subtests.
func (k Kind) CheckAll(t *testing.T) {
	k.CheckPipes(t)
	t.Run("terminal", k.checkTerminal)
	t.Run("reopened terminal", k.checkReopenedTerminal)
	t.Run("background output on a terminal", k.checkBackgroundOutput)
	t.Run("suspension", k.checkSuspension)
	t.Run("job control", k.checkJobControl)
	t.Run("last output of a terminal", func(t *testing.T) { k.checkSlowReader(t, true) })
	t.Run("leftover with a slow terminal", func(t *testing.T) { k.checkLeftoverWithSlowReader(t, true) })
	t.Run("interrupt while leftovers run", k.checkInterruptDuringLeftovers)
	t.Run("editor when the job is stopped", k.checkEditorAtStop)
	t.Run("signals of the user", k.checkUserSignals)
	t.Run("second interrupt", k.checkSecondInterrupt)
	t.Run("guest with a terminal", k.checkGuestTerminal)
}

// CheckPipes runs the checks that need no terminal.
func (k Kind) CheckPipes(t *testing.T) {
	t.Run("exact streams", k.checkExactStreams)
	t.Run("slow reader", func(t *testing.T) { k.checkSlowReader(t, false) })
	t.Run("guests", k.checkGuests)
	t.Run("guest of a stopped job", k.checkGuestOfStoppedJob)
	t.Run("leftover of a guest when the job ends", k.checkGuestLeftoverAtJobEnd)
	t.Run("leftover processes", k.checkLeftovers)
	t.Run("stop while leftovers run", k.checkStopDuringLeftovers)
	t.Run("leftover with a slow reader", func(t *testing.T) { k.checkLeftoverWithSlowReader(t, false) })
	t.Run("processes at the time limit", k.checkTimeLimit)
}

func (k Kind) startScript(u *User, script string) *User {
	return u.Start(k.Executor, k.NewTask("/bin/sh", "-c", script))
}

func (k Kind) checkExactStreams(t *testing.T) {
	data := make([]byte, 3<<20)
	_, _ = rand.Read(data) // rand.Read never fails
	u := NewUser(t, false)
	checkout := ""
	u.Console.Stdin = bytes.NewReader(data)
	u.Console.Started = func(path string) { checkout = path }
	k.startScript(u, `cat /dev/stdin >/dev/stdout; printf '%s\r' "$WEIR_CHECKOUT ${CI-unset}" >/dev/stderr; test -t 1 || exit 3`).WantExit(3)
	if u.Stdout.String() != string(data) || u.Stderr.String() != checkout+" unset\r" || strings.Contains(u.Log.String(), "unset") {
		t.Errorf("%d bytes of output, want the %d of the input; errors %q, checkout %q, log %q",
			len(u.Stdout.String()), len(data), &u.Stderr, checkout, &u.Log)
	}
}

// pausingWriter is slow with its first write.
type pausingWriter struct {
	io.Writer
	pause time.Duration
}

func (w *pausingWriter) Write(p []byte) (int, error) {
	time.Sleep(w.pause)
	w.pause = 0
	return w.Writer.Write(p)
}

func (k Kind) checkSlowReader(t *testing.T, hasTerminal bool) {
	t.Parallel()
	u := NewUser(t, hasTerminal)
	u.Console.Stdout = &pausingWriter{&u.Stdout, 700 * time.Millisecond} // longer than weir waits for a dead command's pipe
	k.startScript(u, `printf a; head -c 6000 /dev/zero; printf z`).WantExit(0)
	if got := u.Stdout.String(); got != "a"+strings.Repeat("\x00", 6000)+"z" {
		t.Errorf("%d bytes of output, want 6002", len(got))
	}
}

func (k Kind) checkTerminal(t *testing.T) {
	u := k.startScript(NewUser(t, true), `test -O "$(tty)" && echo "mine $TERM $(stty size)" >/dev/stdout
		read line </dev/stdin; echo "got $line" >/dev/tty
		trap 'stty size >&2' WINCH; trap 'exit 7' INT; echo ready; while :; do sleep 0.05; done`)
	u.Await("mine vt100 24 80\r\n")
	u.Type("aé\x7fb\r")
	u.Await("got ab\r\nready")
	u.sizes <- executor.WindowSize{Rows: 50, Columns: 132}
	u.Await("50 132")
	u.Type("\x03")
	u.WantExit(7)
}

// afterExit begins a subshell that waits until its script has exited, and then runs what follows.
const afterExit = `(while kill -0 $$; do sleep 0.05; done 2>/dev/null; `

func (k Kind) checkBackgroundOutput(t *testing.T) {
	u := k.startScript(NewUser(t, true), afterExit+`echo late) & exit 3`)
	u.Await("late")
	u.WantExit(3)
}

func (k Kind) checkSuspension(t *testing.T) {
	u := NewUser(t, true)
	resumes := make(chan func(), 1)
	var shown string
	u.Console.Terminal.Suspended = func(resume func()) { shown = u.Stdout.String(); resumes <- resume }
	awaitSuspension := func() (resume func()) {
		testenv.WaitUntil(t, "the command has stopped", func() bool { return len(resumes) > 0 })
		return <-resumes
	}
	k.startScript(u, `head -c 20000 /dev/zero; printf 'last words'; kill -TSTP 0; trap 'echo clean; exit' TERM HUP; sh -c 'echo up; exec cat -n'; :`)
	resume := awaitSuspension()
	if !strings.HasSuffix(shown, "last words") {
		t.Errorf("the command was reported as stopped after %d bytes of its output", len(shown))
	}
	resume()
	u.Await("up")
	u.Type("\x1a")
	awaitSuspension()()
	u.Type("again\n")
	u.Await("1\tagain")
	u.Type("\x1a")
	awaitSuspension()
	u.stop()
	u.Await("clean")
	u.wantCancelled()
}

func (k Kind) checkJobControl(t *testing.T) {
	u := NewUser(t, true).Start(k.Executor, k.NewTask("/bin/sh", "-i"))
	useJobControl(u)
	u.stop()
	u.wantCancelled()
}

// useJobControl suspends, continues and interrupts a program in an interactive shell.
func useJobControl(u *User) {
	u.t.Helper()
	u.Type("PS1=my-'prompt '\n")
	u.Await("my-prompt ")
	u.Type("sh -c 'echo is $((6*7)); exec cat -n'\n")
	u.Await("is 42")
	u.Type("\x1a")
	u.Await("Stopped")
	u.Await("my-prompt ")
	u.Type("fg\n")
	u.Await("fg")
	u.Await("\n")
	u.Type("again\n")
	u.Await("1\tagain")
	u.Type("\x03")
	u.Await("my-prompt ")
	u.Type("echo code $?\n")
	u.Await("code 130")
}

// describeSelf is a script that prints what a guest must have in common with its job. Of the limits
// on open files it prints only the hard one: in runc exec 1.1, Go's runtime sometimes raises the
// soft limit after runc has set it.
const describeSelf = `id; pwd; umask; ulimit -Hn; ulimit -c; echo "$HOME $WEIR_JOB_ID $PATH"; cat /proc/self/cgroup
	grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status; for ns in /proc/self/ns/*; do readlink $ns; done; ls /proc/self/fd; echo described`

func (k Kind) checkGuests(t *testing.T) {
	job := k.startScript(NewUser(t, false), describeSelf+"; read line")
	job.Await("described\n")
	twin := NewUser(t, false).Join(job, "/bin/sh", "-c", describeSelf+"; echo e >&2; exit 4")
	twin.WantExit(4)
	if twin.Stdout.String() != job.Stdout.String() || twin.Stderr.String() != job.Stderr.String()+"e\n" {
		t.Errorf("the job has\n%s%s\nand its guest\n%s%s", &job.Stdout, &job.Stderr, &twin.Stdout, &twin.Stderr)
	}
	NewUser(t, false).Join(job, "no-such-program").WantExit(127)

	leaving := NewUser(t, false).Join(job)
	staying := NewUser(t, false).Join(job)
	leaving.Type("sleep 1000 & echo $! >pid; echo ready\n")
	leaving.Await("ready")
	leaving.stop()
	leaving.wantCancelled()
	staying.Type("while grep -qs 'State:.[RS]' /proc/$(cat pid)/status; do sleep 0.05; done; echo gone\n")
	staying.Await("gone")
	job.Type("\n")
	job.WantExit(0)
	if !staying.hasEnded() {
		t.Fatal("a guest has outlived its job")
	}
	staying.wantCancelled()
}

func (k Kind) checkGuestTerminal(t *testing.T) {
	job := k.startScript(NewUser(t, false), "read line")
	u := NewUser(t, true).Join(job)
	u.Type(`test -O $(tty) && echo "$TERM $(stty size)" >/dev/stdout` + "\n")
	u.Await("vt100 24 80")
	useJobControl(u)
	u.Type("exit 5\n")
	u.WantExit(5)
	job.Type("\n")
	job.WantExit(0)
}

func (k Kind) checkTimeLimit(t *testing.T) {
	t.Parallel()
	want := regexp.MustCompile(
		`stopping the job\nProcesses that were still running:\n +\d+  /bin/sh -c .*\n +\d+    /bin/sh -c sleep 1000; : \*\*\* \?\[2J x\n +\d+      sleep 1000\n`)
	var log bytes.Buffer
	for limit := 500 * time.Millisecond; limit < 20*time.Second && !want.Match(log.Bytes()); limit *= 3 { // a busy machine needs longer
		log.Reset()
		task := k.NewTask("/bin/sh", "-c", `/bin/sh -c 'sleep 1000; :' "$(printf '%s-%s \033[2J\nx' top secret)"; :`)
		task.TimeLimit = limit
		task.GitCredentials = []byte("top-secret") // masked like any secret
		if o, err := executor.Standard(k.Executor, "w").Run(t.Context(), task, &log); o.GetKind() != pb.OutcomeKind_OUTCOME_TIMED_OUT {
			t.Fatalf("outcome %v, %v; log %q", o, err, &log)
		}
	}
	if !want.Match(log.Bytes()) {
		t.Errorf("log:\n%s", &log)
	}
}

// runAsJobAndGuest runs a script as a job and as the guest of another, both at once, and checks each user.
func (k Kind) runAsJobAndGuest(t *testing.T, hasTerminal bool, script string, check func(u *User, notices *screen)) {
	t.Parallel()
	job := NewUser(t, hasTerminal)
	guest := NewUser(t, hasTerminal)
	notices := map[*User]*screen{job: {}, guest: {}}
	for u, lines := range notices {
		u.Console.Notice = func(line string) { _, _ = io.WriteString(lines, line) }
	}
	job.Start(k.Executor, k.NewTask("sh", "-c", script)) // found in PATH, after paths that fail
	guest.Join(k.startScript(NewUser(t, false), "read line"), "/bin/sh", "-c", script)
	for u, lines := range notices {
		check(u, lines)
	}
}

func (k Kind) checkLeftovers(t *testing.T) {
	k.runAsJobAndGuest(t, false, afterExit+`echo late) & /bin/sleep 1000 & exit 3`, func(u *User, notices *screen) {
		u.WantExit(3)
		if u.Stdout.String() != "late\n" || !strings.Contains(notices.String(), `had ended: "sleep"`) {
			t.Errorf("output %q, notices %q", &u.Stdout, notices)
		}
	})
}

// checkLeftoverWithSlowReader checks that the grace period of a leftover process does not run out
// while the process waits for a slow reader, such as a pager.
func (k Kind) checkLeftoverWithSlowReader(t *testing.T, hasTerminal bool) {
	t.Parallel()
	const script, size = `head -c 300000 /dev/zero &`, 300000
	newUser := func() *User {
		u := NewUser(t, hasTerminal)
		u.Console.Stdout = &pausingWriter{&u.Stdout, supervise.LeftoverGrace * 5 / 4}
		return u
	}
	users := []*User{k.startScript(newUser(), script)}
	if !hasTerminal { // On a terminal, the leftovers of a guest get SIGHUP.
		users = append(users, newUser().Join(k.startScript(NewUser(t, false), "read line"), "/bin/sh", "-c", script))
	}
	for i, u := range users {
		u.WantExit(0)
		if len(u.Stdout.String()) != size {
			t.Errorf("process %d: %d bytes of output, want %d", i+1, len(u.Stdout.String()), size)
		}
	}
}

func (k Kind) checkReopenedTerminal(t *testing.T) {
	k.runAsJobAndGuest(t, true, `exec </dev/null >/dev/null 2>&1; sleep 0.3; echo prompt >/dev/tty; read code </dev/tty; exit $code`, func(u *User, _ *screen) {
		u.Await("prompt")
		u.Type("4\n")
		u.WantExit(4)
	})
}

func (k Kind) checkGuestOfStoppedJob(t *testing.T) {
	job := k.startScript(NewUser(t, false), "read line")
	guest := NewUser(t, false).Join(job, "/bin/sh", "-c", `trap 'exit 0' TERM; echo ready; sleep 1000 & wait`)
	guest.Await("ready")
	job.stop()
	guest.wantCancelled()
}

// checkGuestLeftoverAtJobEnd checks that the job's end does not silently kill a leftover process
// that a guest still waits for.
func (k Kind) checkGuestLeftoverAtJobEnd(t *testing.T) {
	job := k.startScript(NewUser(t, false), "read line")
	guest := NewUser(t, false)
	notices := &screen{}
	guest.Console.Notice = func(line string) { _, _ = io.WriteString(notices, line) }
	guest.Join(job, "/bin/sh", "-c", afterExit+`sleep 0.3; echo alone; sleep 1000) &`)
	testenv.WaitUntil(t, "the guest has exited", func() bool { return guest.hasEnded() || guest.Stdout.String() != "" })
	job.Type("\n")
	if o := guest.Wait(); o.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED && notices.String() == "" {
		// On a busy machine, the leftover's grace period may end before the job does.
		t.Errorf("outcome %v, and no notice", o)
	}
}
