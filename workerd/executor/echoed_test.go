package executor

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// interleavedPrinter prints a secret to stdout in two parts, and writes to stderr between them.
type interleavedPrinter struct{}

func (interleavedPrinter) Run(_ context.Context, t Task, _ io.Writer) (*pb.Outcome, error) {
	_, _ = io.WriteString(t.Console.Stdout, "<hunt")
	_, _ = io.WriteString(t.Console.Stderr, "!")
	_, _ = io.WriteString(t.Console.Stdout, "er2>")
	return Succeeded("", nil), nil
}

func TestEchoedMasksForTheLogAndForUntrustedNodes(t *testing.T) {
	for allowsShell, want := range map[bool]string{false: "<***>", true: "<hunter2>"} {
		var log, stdout, stderr strings.Builder
		task := Task{
			Spec:    &pb.JobSpec{Sealed: &pb.SealedSecrets{}, AllowShell: allowsShell},
			Secrets: map[string][]byte{"password": []byte("hunter2")}, Console: &Console{Stdout: &stdout, Stderr: &stderr},
		}
		if _, err := Echoed(interleavedPrinter{}).Run(t.Context(), task, &log); err != nil {
			t.Fatal(err)
		}
		if log.String() != "<!***>" || stdout.String() != want || stderr.String() != "!" {
			t.Errorf("with allow_shell %v: log %q, output %q, errors %q", allowsShell, &log, &stdout, &stderr)
		}
	}
}
