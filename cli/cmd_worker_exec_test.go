package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

// The command runs for every worker even after a failure, and the error names the worker for which
// it failed.
func TestExecRunsForEachWorker(t *testing.T) {
	var out, said bytes.Buffer
	e := &cmdenv.Env{Stdout: &out, Stderr: &said}
	script := `echo $1 on $2; [ $2 != w2 ]`
	err := execEach(t.Context(), e, []string{"w1", "w2", "w3"}, []string{"sh", "-c", script, "sh", "uname", "{}"})
	if err == nil || !strings.HasSuffix(err.Error(), "failed for 1 of 3 workers: w2") || out.String() != "uname on w1\nuname on w2\nuname on w3\n" {
		t.Errorf("%v, and %q", err, out.String())
	}
	if !strings.Contains(said.String(), "w2: exit status 1") {
		t.Errorf("said %q", said.String())
	}
	out.Reset()
	if err := execEach(t.Context(), e, []string{"w1"}, []string{"echo", "{}.example.org {}"}); err != nil || out.String() != "w1.example.org w1\n" {
		t.Errorf("%v, and %q", err, out.String())
	}
}
