//go:build linux && !quick

package streamtest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

func TestPipes(t *testing.T) {
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"like-a-local-command": testLikeLocalCommand, "own-failures": testOwnFailures, "paths": testPaths, "log": testLog,
		"slow-reader": testSlowReader, "signals": testSignals, "closed-pipe": testClosedPipe, "unread-time-limit": testUnreadTimeLimit,
		"killed-client": testKilledClient, "interrupted-pipeline": testInterruptedPipeline,
	})
}

func testLikeLocalCommand(w *world) {
	w.expect(`head -c 9000000 /dev/urandom >$SHARED/random`, result{})
	for _, script := range []string{
		`RUN true`,
		`RUN sh -c 'printf out; printf err >&2; exit 125'`,
		`RUN sh -c 'exit 255'`,
		`echo 'echo $((6 * 7))' | RUN sh`,
		`RUN cat <$SHARED/random | cmp - $SHARED/random`,
		`RUN sh -c 'cat >&2' <$SHARED/random 2>&1 | cmp - $SHARED/random`,
		`tar c sub | RUN tar t`,
		`yes | RUN head -n 2`,
		`RUN cat <&-  2>/dev/null; RUN cat </dev/null`,
		`cd sub && RUN cat file`,
		`echo 'echo no interpreter line: $1' >plain; chmod +x plain; RUN ./plain here; rm plain`,
		`RUN sh -c 'echo ${CI-unset}; test -t 0 || test -t 1 || echo pipes'`,
		`RUN sh -c 'kill -SEGV $$' 2>/dev/null; echo $?`,
	} {
		local := w.runScript(strings.ReplaceAll(script, "RUN", ""))
		if got := w.runScript(strings.ReplaceAll(script, "RUN", "weir exec --")); got.Out != local.Out ||
			got.Code != local.Code || (got.Err != local.Err && !strings.Contains(script, "SEGV")) {
			w.Errorf("%s\nremote %+v\n local %+v", script, got, local)
		}
	}
	w.expect(`weir exec -- no-such-program`, result{Code: 127, Err: "no-such-program"})
	w.expect(`weir exec -- 'cd sub && ls'`, result{Code: 127, Err: "-- sh -c 'cd sub && ls'"})
}

func testOwnFailures(w *world) {
	w.expect(`weir exec --pool none -- true`, result{Code: 255, Err: "none"})
	w.expect(`weir exec --detach -- true`, result{Code: 255, Err: "--detach"})
	w.expect(`weir exec`, result{Code: 255, Err: "nothing to run"})
	w.expect(`weir exec --label no=where --wait-limit 1s -- true`, result{Code: 255, Err: "wait limit"})
	w.expect(`weir exec -- echo lost >/dev/full`, result{Code: 255, Err: "no space left"})
	w.expect(`weir exec -- cat <.`, result{Code: 255, Err: "is a directory"})
}

func testPaths(w *world) {
	const split = `sh -c 'printf %.5s "$PWD"; sleep 0.1; echo "${PWD#?????}/file:1"; pwd >&2'`
	w.expect(`cd sub; weir exec --local-paths -- `+split, result{Out: w.tree + "/sub/file:1\n", Err: w.tree + "/sub\n"})
	if r := w.runScript(`weir exec -- pwd`); r.Code != 0 || strings.Contains(r.Out, w.tree) {
		w.Errorf("a pipe without --local-paths: %+v", r)
	}
}

func testLog(w *world) {
	// Two pipes have no common order. So the command waits for the end of its input, which comes once its error has arrived.
	w.expect(`errors=$SHARED/log-errors
		{ echo typed-$((1 + 1)); until grep -qs problem $errors || ((SECONDS > 120)); do sleep 0.05; done; } |
			weir exec --log-limit 1KiB -- sh -c 'read x; echo problem >&2; read end; seq 100000' 2>$errors | wc -l
		cat $errors >&2`,
		result{Out: "100000\n", Err: "problem"})
	log := w.RunAsAdmin("logs", "-f", fmt.Sprint(w.findLastJob().Id))
	if !strings.Contains(log, "problem\n1\n2\n") || !strings.Contains(log, "log limit") || strings.Contains(log, "typed-2") || len(log) > 2000 {
		w.Errorf("the log:\n%.2000s", log)
	}
	if said := w.RunAsAdmin("job", "rerun", fmt.Sprint(w.findLastJob().Id)); !strings.Contains(said, "skipped") {
		w.Errorf("a rerun without the input: %s", said)
	}
}

func testSlowReader(w *world) {
	const blocks = 40 // blocks of one megabyte
	progress := w.shared + "/progress"
	c := w.command(w.Binary, "exec", "--log-limit", "1KiB", "--", "sh", "-c",
		fmt.Sprintf(`for i in $(seq %d); do echo >>%s; head -c 1048576 /dev/zero; done`, blocks, progress))
	output, err := c.StdoutPipe()
	w.Must(err)
	w.Must(c.Start())
	countBlocks := func() int { text, _ := os.ReadFile(progress); return len(text) }
	w.WaitUntil("the window to fill", func() bool { return countBlocks() >= console.Window>>20 })
	// Do not read for a second. With an unlimited buffer, the command would write all of its output
	// in this time.
	time.Sleep(time.Second)
	if n := countBlocks(); n > 2*console.Window>>20+1 {
		w.Errorf("the command has written %d MiB that nobody has read", n)
	}
	count := w.command("wc", "-c")
	count.Stdin = output
	if r, code := weirtest.Run(w.TB, count), awaitExitCode(c); r.Out != fmt.Sprintln(blocks<<20) || code != 0 {
		w.Errorf("exit code %d after %+v", code, r)
	}
}

func testSignals(w *world) {
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGHUP} {
		c, output := w.startSleeper(fmt.Sprintf(`trap 'echo last words; exit' %d`, s))
		w.Must(c.Process.Signal(s))
		if code := awaitExitCode(c); code != 128+int(s) || (s != syscall.SIGHUP && !strings.HasSuffix(output.String(), "up\nlast words\n")) {
			w.Errorf("%v: exit code %d after %q", s, code, output)
		}
		w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
	}
}

// testInterruptedPipeline presses Ctrl-C on a pipeline into weir exec. The remote command must get
// SIGINT before it sees the end of its input.
func testInterruptedPipeline(w *world) {
	for range 5 {
		t := w.startOnTerminal("bash", "-c",
			`trap : INT; (seq 3; sleep 600) | weir exec -- sh -c 'trap "echo interrupted; cat; echo drained; exit" INT; cat; echo committed'`)
		t.typeAndAwait("", "3\r\n")
		t.typeAndAwait("\x03", "drained")
		t.expectExit(128 + int(syscall.SIGINT))
		if strings.Contains(t.shown.String(), "committed") {
			w.Errorf("the command has taken a part for the whole")
		}
		w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
	}
}

// A second interrupt does not wait for the grace period.
func TestSecondInterrupt(t *testing.T) {
	w := startWorld(t, 1, 2, "--grace", "1h")
	c, output := w.startSleeper(`trap 'echo goes on; trap "" INT TERM; sleep 600' INT`)
	w.Must(c.Process.Signal(syscall.SIGINT))
	w.WaitUntil("the first signal to arrive", func() bool { return strings.Contains(output.String(), "goes on") })
	// Repeat the signal, because signals in quick succession count as one.
	w.WaitUntil("the job to end", func() bool {
		_ = c.Process.Signal(syscall.SIGINT) // the process may have exited
		return w.findLastJob().Outcome != nil
	})
	if code := awaitExitCode(c); code != 128+int(syscall.SIGINT) {
		w.Errorf("exit code %d", code)
	}
	w.expect(`weir exec -- true`, result{Err: "had to be killed"})
}

func testKilledClient(w *world) {
	killed, _ := w.startSleeper("")
	job := w.findLastJob().Id
	const withCopiedCache = `mkdir -p ~/copy/weir && cp -a ~/.cache/weir/attached ~/copy/weir && XDG_CACHE_HOME=~/copy `
	if r := w.runScript(`weir exec -- true && ` + withCopiedCache + `weir exec -- true`); r.Code != 0 || strings.Contains(r.Err, "ending") {
		w.Errorf("beside a client that lives: %+v", r)
	}
	w.Must(killed.Process.Kill())
	awaitExitCode(killed)
	w.expect(`weir exec -- true`, result{Err: fmt.Sprintf("ending job %d,", job)})

	killed, _ = w.startSleeper(`echo warm >~/note`)
	w.Must(killed.Process.Kill())
	awaitExitCode(killed)
	w.expect(`weir exec -- sh -c 'cat ~/note'`, result{Out: "warm\n", Err: "ending job"})
	w.expect(`ls ~/.cache/weir/attached`, result{})
}

func testClosedPipe(w *world) {
	w.expect(`weir exec -- yes | head -n 1; exit ${PIPESTATUS[0]}`, result{Out: "y\n", Code: 128 + int(syscall.SIGPIPE)})
	w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
}

func testUnreadTimeLimit(w *world) {
	before := w.findLastJob().GetId()
	c := w.command(w.Binary, "exec", "--timeout", "1s", "--", "yes")
	output, err := c.StdoutPipe()
	w.Must(err)
	w.Must(c.Start())
	w.WaitUntil("the job", func() bool { return w.findLastJob().GetId() > before })
	w.expectOutcome(pb.OutcomeKind_OUTCOME_TIMED_OUT)
	count := w.command("wc", "-c")
	count.Stdin = output
	if r, code := weirtest.Run(w.TB, count), awaitExitCode(c); code != 255 {
		w.Errorf("exit code %d after %+v", code, r)
	}
}
