//go:build linux

package docker

import (
	"io"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// BuildKit often turns to another job if the sender is killed, so a test with a real daemon seldom sees a transfer fail.
func TestBuildIsRepeatedOnlyIfItMayHaveLackedItsSharedContext(t *testing.T) {
	type m = map[string]any
	const exited = `process "/bin/sh -c false" did not complete successfully: exit code: 1`
	broken := m{"name": contextStep, "completed": time.Unix(2, 0), "error": "context canceled"}
	for name, c := range map[string]struct {
		shared, reason string
		transfer       m
		want           bool
	}{
		"failed transfer":      {"weir-A", "Canceled: context canceled", broken, true},
		"unfinished transfer":  {"weir-A", "no active sessions", m{"name": contextStep}, true},
		"BuildKit 0.13":        {"weir-A", "no active sessions", m{"name": "local://weir-A"}, true},
		"own context":          {"", "Canceled: context canceled", broken, false},
		"another step's exit":  {"weir-A", exited, broken, false},
		"missing file to copy": {"weir-A", `"/a": not found`, m{"name": contextStep, "completed": time.Unix(2, 0)}, false},
	} {
		n := &outputParser{out: io.Discard, request: Request{SharedContext: c.shared}}
		_, err := io.WriteString(n, record(t, []m{vertex("context", c.transfer)}, nil)+solveError+c.reason+"\n")
		testenv.Must(t, err)
		if got := n.hasMissedSharedContext(n.buildError()); got != c.want {
			t.Errorf("%s: repeated is %v, want %v", name, got, c.want)
		}
	}
}
