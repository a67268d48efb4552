package ui

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestShort(t *testing.T) {
	for d, want := range map[time.Duration]string{
		-time.Second:                   "0.0s",
		1200 * time.Millisecond:        "1.2s",
		42 * time.Second:               "42s",
		4*time.Minute + 10*time.Second: "4m10s",
		2*time.Hour + 5*time.Minute:    "2h05m",
		76 * time.Hour:                 "3d04h",
	} {
		if got := Short(d); got != want {
			t.Errorf("Short(%v) = %q, want %q", d, got, want)
		}
	}
}

func TestCleanKeepsTheTerminalSafe(t *testing.T) {
	if got := Clean("a\x1b[2Jb\nc\u009bd\te"); strings.ContainsAny(got, "\x1b\n\u009b\t") {
		t.Errorf("%q still moves the cursor", got)
	}
	if got := Clip("\x1b[1m日本語", 8); got != " [1m日…" {
		t.Errorf("wide characters after a control character are clipped to %q", got)
	}
	if got := Clip("0123456789", 5); got != "0123…" {
		t.Errorf("Clip gave %q", got)
	}
}

func TestWords(t *testing.T) {
	lost := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_LOST}
	failed := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 7}
	killed := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Signal: "SIGKILL"}
	for o, want := range map[*pb.Outcome]string{nil: "running", lost: "worker lost", failed: "failed (exit code 7)", killed: "failed (SIGKILL)"} {
		if got := Outcome(o); got != want {
			t.Errorf("Outcome(%v) = %q, want %q", o, got, want)
		}
	}
	running := &pb.Job{State: pb.JobState_JOB_STATE_RUNNING, CancelRequested: true}
	if got := State(running); got != "cancelling" {
		t.Errorf("a job that is being cancelled reads %q", got)
	}
}

func TestWhyDoesNotRepeatTheOutcome(t *testing.T) {
	for message, want := range map[string]string{
		"":                               "",
		"the program exited with code 7": "",
		"the program exited with code 7; the disk is full":           ": the disk is full",
		"line 2, column 1: the command exited with code 7":           ": line 2, column 1",
		`process "make" did not complete successfully: exit code: 7`: `: process "make" did not complete successfully`,
		"the program exceeded its memory limit and was killed":       ": the program exceeded its memory limit and was killed",
		"step 1: the command exited with code 3":                     ": step 1: the command exited with code 3",
	} {
		if got := Why(&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 7, Message: message}); got != want {
			t.Errorf("Why(%q) = %q, want %q", message, got, want)
		}
	}
	killed := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Signal: "SIGKILL", Message: "the program was killed by SIGKILL"}
	if got := Why(killed); got != "" {
		t.Errorf("after a signal: %q", got)
	}
}

func TestPrinters(t *testing.T) {
	job := &pb.Job{Id: 18446744073709551615, Pool: "linux", State: pb.JobState_JOB_STATE_QUEUED}
	var text, raw bytes.Buffer
	row := func(table *Table) { table.Row("ID", "POOL"); table.Row(job.Id, job.Pool) }
	testenv.Must(t, (Text{W: &text}).Print(job, row))
	if want := "ID                    POOL\n18446744073709551615  linux\n"; text.String() != want {
		t.Errorf("text is %q, want %q", text.String(), want)
	}
	testenv.Must(t, (JSON{W: &raw}).Print(job, row))
	var got map[string]any
	if err := json.Unmarshal(raw.Bytes(), &got); err != nil || got["id"] != "18446744073709551615" {
		t.Errorf("JSON is %s: %v", raw.String(), err)
	}
}

func TestClipShortensOnlyForTerminals(t *testing.T) {
	row := func(table *Table) { table.Row(table.Clip("a name of\n27 characters", 10)) }
	for whole, want := range map[bool]string{false: "a name of…\n", true: "a name of 27 characters\n"} {
		var text bytes.Buffer
		if err := (Text{W: &text, Whole: whole}).Print(nil, row); err != nil || text.String() != want {
			t.Errorf("whole %v: %q, %v, want %q", whole, text.String(), err, want)
		}
	}
}

func TestCommandLine(t *testing.T) {
	for want, argv := range map[string][]string{
		"make -C some/where test":    {"make", "-C", "some/where", "test"},
		"sh -c 'echo hello; exit 3'": {"sh", "-c", "echo hello; exit 3"},
		`echo '' 'it'\''s'`:          {"echo", "", "it's"},
	} {
		if got := CommandLine(argv); got != want {
			t.Errorf("%q is shown as %s, want %s", argv, got, want)
		}
	}
}

func TestTablesReplaceCharactersThatReorderText(t *testing.T) {
	const name = "a\u202etxt.exe"
	var out strings.Builder
	err := Text{W: &out}.Print(nil, func(table *Table) {
		table.Row(name)
		table.Line("%s", name)
		table.Columns([]Column{{Title: "NAME"}}, [][]string{{name}})
	})
	if got := out.String() + Clean(name); err != nil || strings.Count(got, "a\ufffdtxt.exe") != 4 {
		t.Errorf("got %q, %v", got, err)
	}
}
