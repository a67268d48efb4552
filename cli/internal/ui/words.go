package ui

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/plural"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/pb"
)

// State is a job's state in one word, or its outcome once it is finished.
func State(j *pb.Job) string {
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		return "queued"
	case pb.JobState_JOB_STATE_BACKOFF:
		return "back-off"
	case pb.JobState_JOB_STATE_RUNNING:
		if j.CancelRequested {
			return "cancelling"
		}
		return "running"
	case pb.JobState_JOB_STATE_SETTLED:
		return OutcomeKind(j.GetOutcome().GetKind())
	}
	return "unknown"
}

// StateOrWait is like State, but names a wait for artifacts, which State and JSON call a back-off.
func StateOrWait(j *pb.Job) string {
	if j.AwaitsArtifacts {
		return "waiting for artifacts"
	}
	return State(j)
}

// OutcomeKind is a kind in words: OUTCOME_WORKER_LOST is "worker lost".
func OutcomeKind(k pb.OutcomeKind) string {
	return enumToWords(k.String(), "OUTCOME_")
}

// Outcome is an outcome in a few words.
func Outcome(o *pb.Outcome) string {
	switch {
	case o == nil:
		return "running"
	case o.Signal != "":
		return fmt.Sprintf("%s (%s)", OutcomeKind(o.Kind), o.Signal)
	case o.Kind == pb.OutcomeKind_OUTCOME_FAILED && o.ExitCode != 0:
		return fmt.Sprintf("failed (exit code %d)", o.ExitCode)
	}
	return OutcomeKind(o.Kind)
}

// Why returns ": " followed by an outcome's message, or "" if the message adds nothing to what
// Outcome returns.
func Why(o *pb.Outcome) string {
	m := Clean(o.GetMessage())
	if p := exitMessagePattern.FindStringSubmatch(m); p != nil && strings.Contains(Outcome(o), p[2]) {
		m = strings.Trim(p[1]+"; "+p[3], "; ")
	}
	if m == "" || strings.Contains(Outcome(o), m) {
		return ""
	}
	return ": " + m
}

// exitMessagePattern matches a message that says how the program exited, which Outcome already
// reports. The text before and after it may name the step, and further problems.
var exitMessagePattern = lazyregexp.New(`^(?:(.*): )?(?:the (?:program|command) exited with code|exit code:|the program was killed by) (\w+)(?:; (.*))?$`)

// CapabilityKind is a kind in one word.
func CapabilityKind(k pb.CapabilityKind) string {
	return enumToWords(k.String(), "CAPABILITY_")
}

func enumToWords(name, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, prefix)), "_", " ")
}

// Size renders bytes with a binary unit.
func Size(n int64) string { return bytesize.Rounded(n) }

// Count is a number with its noun: 1 job, 12 jobs.
func Count(n int, one, many string) string { return plural.Count(n, one, many) }

// Wrap breaks text into lines of at most n characters, at spaces if possible. It returns at
// least one line.
func Wrap(text string, n int) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(Clean(text)) {
		for _, part := range cutWord(word, n) {
			switch {
			case line == "":
				line = part
			case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(part) <= n:
				line += " " + part
			default:
				lines = append(lines, line)
				line = part
			}
		}
	}
	return append(lines, line)
}

// cutWord cuts a word that is too long for a line.
func cutWord(word string, n int) (parts []string) {
	for r := []rune(word); len(r) > 0; {
		k := min(len(r), n)
		parts = append(parts, string(r[:k]))
		r = r[k:]
	}
	return parts
}

// CommandLine quotes a command for a shell.
func CommandLine(argv []string) string { return shellquote.Join(argv) }
