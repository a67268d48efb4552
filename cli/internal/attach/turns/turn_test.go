package turns

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestWhoIsInTheWay(t *testing.T) {
	queuedFor := func(needs Needs) peer { return peer{status: status{Phase: starting, IsQueued: true, Needs: needs}} }
	own := status{Needs: Needs{Labels: []string{"os=linux"}, Slots: 2, Memory: 2}}
	for name, c := range map[string]struct {
		peers []peer
		want  bool
	}{
		"waiting":                     {[]peer{{status: status{Phase: waiting}}}, false},
		"starting":                    {[]peer{{status: status{Phase: starting}}}, true},
		"starting in the spare":       {[]peer{{status: status{Phase: starting, IsSpare: true}}}, false},
		"suspended":                   {[]peer{{status: status{Phase: starting}, isSilent: true}}, false},
		"running":                     {[]peer{{status: status{Phase: running}}}, false},
		"writing back":                {[]peer{{status: status{Phase: ending, IsSpare: true}}}, true},
		"blocked on its output":       {[]peer{{status: status{Phase: ending, IsBlocked: true}}}, false},
		"queued for the same":         {[]peer{queuedFor(own.Needs)}, true},
		"queued for less":             {[]peer{queuedFor(Needs{Slots: 1})}, true},
		"queued for a label":          {[]peer{queuedFor(Needs{Labels: []string{"gpu=yes"}})}, false},
		"queued for slots":            {[]peer{queuedFor(Needs{Slots: 3})}, false},
		"queued for memory":           {[]peer{queuedFor(Needs{Memory: 3})}, false},
		"queued for a key":            {[]peer{queuedFor(Needs{Key: "deploy"})}, false},
		"queued beside one that runs": {[]peer{queuedFor(own.Needs), {status: status{Phase: running}}}, false},
	} {
		if got := isInTheWay(c.peers[0], own, c.peers); got != c.want {
			t.Errorf("a command that is %s: %v", name, got)
		}
	}
}

func openTurn(t *testing.T, dir string) *Turn {
	turn := Open(t.Context(), dir, "tree-", Needs{}, func(string) {})
	t.Cleanup(turn.Close)
	return turn
}

func TestTurnPassesOnAtTheStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := openTurn(t, dir), openTurn(t, dir)
	testenv.Must(t, first.Await(t.Context()))
	first.NoteJob(7, false)
	said := ""
	second.notice = func(line string) {
		said = line
		first.NoteStart(false)
	}
	testenv.Must(t, second.Await(t.Context()))
	if !strings.Contains(said, "job 7 to start") || second.IsOutdated(t.Context()) {
		t.Errorf("the second command has said %q, or is outdated", said)
	}
	first.Close()
	if !second.IsOutdated(t.Context()) {
		t.Error("the upload is not outdated by the end of a command")
	}
	second.Close()
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the commands have left %v", left)
	}
}

func TestSilentCommandIsPassed(t *testing.T) {
	dir := t.TempDir()
	first, second := openTurn(t, dir), openTurn(t, dir)
	testenv.Must(t, first.Await(t.Context()))
	first.mu.Lock() // no more heartbeats
	old := time.Now().Add(-2 * silenceLimit)
	testenv.Must(t, os.Chtimes(first.file+statusSuffix, old, old))
	testenv.Must(t, second.Await(t.Context()))
	first.mu.Unlock()
	if !first.IsOutdated(t.Context()) {
		t.Error("the resumed command does not notice the other")
	}
}

func TestLostBuildIsReportedUntilItIsNoted(t *testing.T) {
	dir := t.TempDir()
	lost, next := openTurn(t, dir), openTurn(t, dir)
	lost.NoteStart(true)
	calls := 0
	expectCalls := func(result error, want int) {
		t.Helper()
		_ = next.ForgetLostBuilds(t.Context(), func() error { calls++; return result })
		if calls != want {
			t.Errorf("%d calls, want %d", calls, want)
		}
	}
	expectCalls(nil, 0)
	lost.Close()
	expectCalls(context.Canceled, 1)
	expectCalls(nil, 2)
	expectCalls(nil, 2)
}
