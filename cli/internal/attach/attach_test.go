package attach

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/sealing"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/forward"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestExitCodeIsTheCommandsOwn(t *testing.T) {
	const failed = pb.OutcomeKind_OUTCOME_FAILED
	for _, c := range []struct {
		outcome *pb.Outcome
		code    int
	}{
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}, 0},
		{&pb.Outcome{Kind: failed, ExitCode: 3}, 3},
		{&pb.Outcome{Kind: failed, Signal: "SIGSEGV"}, 139},
		{&pb.Outcome{Kind: failed, Signal: "signal 40"}, 168},
		{&pb.Outcome{Kind: failed, ExitCode: 256}, ExitOwnFailure},
		{&pb.Outcome{Kind: failed}, ExitOwnFailure},
		{&pb.Outcome{Kind: failed, Message: jobkind.PrepareFailure + "the program exited with code 1"}, ExitOwnFailure},
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT, Signal: "SIGTERM"}, ExitOwnFailure},
		{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_LOST}, ExitOwnFailure},
	} {
		err, code := commandExitError(c.outcome), 0
		if exit, ok := errors.AsType[*cmdenv.CommandExit](err); ok {
			code = exit.Code
		} else if err != nil {
			code = ExitOwnFailure
		}
		if code != c.code {
			t.Errorf("%v exits with %d, want %d", c.outcome, code, c.code)
		}
	}
}

func createFile(t *testing.T) *os.File {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	testenv.Must(t, err)
	t.Cleanup(func() { file.Close() })
	return file
}

func TestSecretsNeedAllowShellForInputTerminalsAndPorts(t *testing.T) {
	for refusal, c := range map[string]struct {
		options  Options
		hasInput bool
	}{
		"gets no input":        {hasInput: true},
		"gets no terminal":     {options: Options{ForceTerminal: true}},
		"no port is forwarded": {options: Options{Forwards: []string{"80"}}},
	} {
		e := &cmdenv.Env{Stdout: &bytes.Buffer{}, Stderr: &bytes.Buffer{}}
		if c.hasInput {
			e.Stdin = createFile(t)
		}
		spec := &pb.JobSpec{}
		j := &Job{Request: &pb.SubmitRequest{Spec: spec}, Secrets: map[string][]byte{"key": nil}, SealWith: &sealing.Secrets{}, Console: c.options}
		if err := j.ChooseStreams(e); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("got %v, want %q", err, refusal)
		}
		spec.AllowShell = true
		testenv.Must(t, j.ChooseStreams(e))
		if hasTerminal := spec.Terminal != nil; hasTerminal != c.options.ForceTerminal {
			t.Errorf("with %+v, the terminal is %v", c.options, spec.Terminal)
		}
	}
}

func TestErrorsJoinTheOutputOnlyInOneFile(t *testing.T) {
	out := createFile(t)
	for stderr, want := range map[*os.File]bool{out: true, createFile(t): false} {
		j := &Job{Request: &pb.SubmitRequest{Spec: &pb.JobSpec{}}}
		testenv.Must(t, j.ChooseStreams(&cmdenv.Env{Stdout: out, Stderr: stderr}))
		if j.Request.Spec.JoinsErrors != want {
			t.Errorf("JoinsErrors is %v, want %v", !want, want)
		}
	}
}

func TestForwardTakesAPortOrAPairOfPorts(t *testing.T) {
	ports, err := parseForwardedPorts([]string{"3000", "15432:5432"})
	if want := []forward.Port{{Local: 3000, Remote: 3000}, {Local: 15432, Remote: 5432}}; err != nil || !slices.Equal(ports, want) {
		t.Errorf("got %v and %v", ports, err)
	}
	for _, values := range []string{"0", "65536", "http", "80:", "1:2:3", "80 80:81"} {
		if _, err := parseForwardedPorts(strings.Fields(values)); cmdenv.ExitCode(err) != cmdenv.ExitUsage {
			t.Errorf("--forward %s gives %v", values, err)
		}
	}
}

func TestNotesOfAPromptWaitForEnterOnlyAtATerminal(t *testing.T) {
	for areHeld, want := range map[bool]int{true: 0, false: 1} {
		printed := 0
		notes := &promptNotes{print: func(string) { printed++ }, areHeld: areHeld}
		notes.addLines("changed a")
		if printed != want {
			t.Errorf("%d lines are printed at once, want %d", printed, want)
		}
		notes.printHeld()
		notes.printHeld()
		if printed != 1 {
			t.Errorf("the note is printed %d times", printed)
		}
	}
}
