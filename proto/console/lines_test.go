package console

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// gatedShell is a LineGate whose obstacle the test sets.
type gatedShell struct {
	t    *testing.T
	keys *io.PipeWriter

	mu       sync.Mutex
	obstacle string
	checks   int
	reports  []string
	got      string // what has passed the gate; "$" stands for the end of the input
}

func runGatedShell(t *testing.T, hasKeys bool, test func(*gatedShell)) {
	synctest.Test(t, func(t *testing.T) {
		from, keys := io.Pipe()
		defer keys.Close()
		s := &gatedShell{t: t, keys: keys, obstacle: "key"}
		gate := &LineGate{
			From: from, Context: t.Context(), HasKeys: hasKeys, Deliver: func(context.Context) {},
			Announce: func() { t.Error("the gate blames the edits") },
			FindObstacle: func(context.Context) (obstacle string) {
				s.withLock(func() { s.checks++; obstacle = s.obstacle })
				return obstacle
			},
			ReportObstacle: func(obstacle string) { s.withLock(func() { s.reports = append(s.reports, obstacle) }) },
		}
		go func() {
			if _, err := io.Copy(s, gate); err == nil {
				s.withLock(func() { s.got += "$" })
			}
		}()
		test(s)
	})
}

func (s *gatedShell) withLock(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *gatedShell) Write(p []byte) (int, error) {
	s.withLock(func() { s.got += string(p) })
	return len(p), nil
}

func (s *gatedShell) setObstacle(obstacle string) { s.withLock(func() { s.obstacle = obstacle }) }

// expect checks all that has passed and been reported, a minute later.
func (s *gatedShell) expect(got string, reports ...string) {
	s.t.Helper()
	time.Sleep(time.Minute)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.got != got || !slices.Equal(s.reports, reports) {
		s.t.Errorf("%q has passed, with reports %q; want %q, with %q", s.got, s.reports, got, reports)
	}
}

func TestLineWaitsWhileThereIsAnObstacle(t *testing.T) {
	runGatedShell(t, true, func(s *gatedShell) {
		io.WriteString(s.keys, "make\r")
		s.expect("make", "key")
		s.setObstacle("other")
		s.expect("make", "key", "other")
		s.setObstacle("")
		s.expect("make\r", "key", "other")
	})
}

func TestDroppedLineStopsChecking(t *testing.T) {
	runGatedShell(t, true, func(s *gatedShell) {
		io.WriteString(s.keys, "make\r")
		s.expect("make", "key")
		io.WriteString(s.keys, "\x03")
		s.expect("make\x03", "key")
		s.withLock(func() { s.checks = 0 })
		s.expect("make\x03", "key")
		if s.checks > 0 {
			t.Errorf("%d checks after Ctrl-C", s.checks)
		}
	})
}

func TestBlockedLineOfAPipeNeverRuns(t *testing.T) {
	runGatedShell(t, false, func(s *gatedShell) {
		io.WriteString(s.keys, "make\n")
		s.keys.Close()
		s.expect("", "key")
		s.setObstacle("")
		s.expect("", "key")
	})
}

func TestBriefObstacleIsNotReported(t *testing.T) {
	runGatedShell(t, false, func(s *gatedShell) {
		io.WriteString(s.keys, "make\n")
		time.Sleep(HeldLineNoticeDelay / 2)
		s.setObstacle("")
		s.expect("make\n")
	})
}

func TestObstacleBlocksTheEndOfInputOnlyWithinALine(t *testing.T) {
	runGatedShell(t, false, func(s *gatedShell) {
		s.keys.Close()
		s.expect("$")
	})
	runGatedShell(t, false, func(s *gatedShell) {
		io.WriteString(s.keys, "make")
		s.keys.Close()
		s.expect("make", "key")
	})
}
