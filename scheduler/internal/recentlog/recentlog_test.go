package recentlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/pb"
)

// newNodeLogger returns a node's logger at level info, and the log that it writes to.
func newNodeLogger() (hclog.Logger, *Log) {
	l := New(hclog.Info)
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "weir", Level: hclog.Info, Output: io.Discard, IndependentLevels: true})
	logger.RegisterSink(l)
	return logger.Named("raft"), l
}

// backgroundReader follows a log in the background.
type backgroundReader struct {
	lines []string
	lost  uint64
	end   context.CancelFunc
	ended chan error
	hold  atomic.Pointer[chan struct{}] // the reader blocks until it is closed
}

func follow(t *testing.T, l *Log, level string) *backgroundReader {
	ctx, cancel := context.WithCancel(t.Context())
	r := &backgroundReader{end: cancel, ended: make(chan error, 1)}
	go func() {
		r.ended <- l.Read(ctx, level, true, func(m *pb.NodeLog) error {
			for _, line := range m.Lines {
				r.lines = append(r.lines, line.Level+" "+line.Text)
			}
			r.lost += m.Lost
			if hold := r.hold.Load(); hold != nil {
				<-*hold
			}
			return nil
		})
	}()
	synctest.Wait()
	return r
}

func (r *backgroundReader) stop(t *testing.T) {
	t.Helper()
	r.end()
	if err := <-r.ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the reader ended with %v", err)
	}
}

// A reader gets the levels that it asked for, even levels below the node's own log level.
func TestReadersChooseTheirLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := newNodeLogger()
		log.Info("before", "name", "a b")
		log.Debug("nobody asked")
		fine, coarse := follow(t, l, "debug"), follow(t, l, "warn")
		log.Debug("fine")
		log.Warn("coarse", "text", "one\ntwo\x1b[2J")
		synctest.Wait()
		fine.stop(t)
		coarse.stop(t)
		want := []string{`info weir.raft: before: name="a b"`, "debug weir.raft: fine", "warn weir.raft: coarse:\n  text=\n  | one\n  | two\\x1b[2J"}
		if got := fine.lines; len(got) != 3 || got[0] != want[0] || got[1] != want[1] || !strings.HasPrefix(got[2], "warn weir.raft: coarse") {
			t.Errorf("from level debug: %q, want %q", got, want)
		}
		if got := coarse.lines; len(got) != 1 || got[0] != fine.lines[2] {
			t.Errorf("from level warn: %q", got)
		}
		var recent []string
		err := l.Read(t.Context(), "", false, func(m *pb.NodeLog) error {
			for _, line := range m.Lines {
				recent = append(recent, line.Text)
			}
			return nil
		})
		if err != nil || len(recent) != 2 {
			t.Errorf("the node keeps %q, %v", recent, err)
		}
		if err := l.Read(t.Context(), "loud", false, nil); err == nil || !strings.Contains(err.Error(), "use trace") {
			t.Errorf("an unknown level: %v", err)
		}
	})
}

// A blocked reader delays nobody. It is told how many lines it has missed, and gets the latest ones.
func TestSlowReaderLosesLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := newNodeLogger()
		r := follow(t, l, "")
		hold := make(chan struct{})
		r.hold.Store(&hold)
		log.Info("the last that it reads for now")
		synctest.Wait()
		const lines = 5000
		for i := range lines {
			log.Info(fmt.Sprint(i), "padding", strings.Repeat("x", 1000))
		}
		close(hold)
		synctest.Wait()
		r.stop(t)
		if seen := uint64(len(r.lines)) - 1; r.lost == 0 || seen+r.lost != lines || !strings.Contains(r.lines[seen], fmt.Sprint(lines-1)) {
			t.Errorf("%d lines came and %d were lost of %d", seen, r.lost, lines)
		}
		if l.recent.size > maxRecentBytes || len(l.readers) != 0 {
			t.Errorf("%d bytes are kept, and %d readers", l.recent.size, len(l.readers))
		}
	})
}

func TestReaderCountIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l := newNodeLogger()
		for range maxReaders {
			defer follow(t, l, "").stop(t)
		}
		if err := l.Read(t.Context(), "", true, func(*pb.NodeLog) error { return nil }); err == nil || !strings.Contains(err.Error(), "end one of them first") {
			t.Errorf("one more: %v", err)
		}
	})
}
