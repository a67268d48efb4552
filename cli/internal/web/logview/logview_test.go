package logview

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// cluster is a fake cluster with one log. While the log is followed, it grows by what is sent on
// more, until more is closed.
type cluster struct {
	text  string
	more  chan string
	reads atomic.Int32 // streams that were opened
}

func (c *cluster) Tail(ctx context.Context, req *pb.ReadLogRequest, each func(*pb.LogData) error) error {
	c.reads.Add(1)
	send := func(offset int, text string, last bool) error {
		return each(&pb.LogData{Attempt: req.Attempt, Offset: int64(offset), Data: []byte(text), Complete: last})
	}
	at := int(req.Offset)
	if at < 0 {
		at = max(len(c.text)+at, 0)
	}
	for at < len(c.text) {
		n := min(10_007, len(c.text)-at)
		if err := send(at, c.text[at:at+n], false); err != nil {
			return err
		}
		at += n
	}
	if c.more == nil {
		return send(at, "", true)
	}
	for req.Follow {
		select {
		case text, ok := <-c.more:
			if !ok {
				return send(at, "", true)
			}
			if err := send(at, text, false); err != nil {
				return err
			}
			at += len(text)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// However many viewers follow a running log, the cluster sends it once, and all see the same lines.
func TestViewersShareOneStream(t *testing.T) {
	c := &cluster{text: "one\ntwo\nthr", more: make(chan string)}
	all := New(1 << 20)
	defer all.Close()
	first := all.Open(c, 1, &pb.Attempt{Number: 1}, nil)
	defer first.Release()
	if s := first.WaitIndexed(t.Context()); s.Lines != 3 || !s.Open || s.Complete {
		t.Errorf("at first there are %+v", s)
	}
	var viewers sync.WaitGroup
	for range 500 {
		log := all.Open(c, 1, &pb.Attempt{Number: 1}, nil)
		viewers.Go(func() {
			defer log.Release()
			s := log.State()
			for !s.Complete {
				<-s.Changed
				s = log.State()
			}
			lines, err := log.Lines(t.Context(), 3, 10)
			if err != nil || len(lines) != 2 || lines[0].Spans[0].Text != "three" || lines[1].Number != 4 {
				t.Errorf("a viewer sees %v, %v", lines, err)
			}
		})
	}
	c.more <- "ee\nfo"
	c.more <- "ur\n"
	close(c.more)
	viewers.Wait()
	if n := c.reads.Load(); n > 2 { // one for the existing log, one to follow it
		t.Errorf("the cluster has sent the log %d times", n)
	}
}

// Any part of a large log can be read, although little of it is cached.
func TestLargeLog(t *testing.T) {
	var text strings.Builder
	const lines = 200_000
	for i := 1; i <= lines; i++ {
		if i == lines/2 {
			text.WriteString("\x1b[31mred from here on ")
		}
		fmt.Fprintf(&text, "line %d %s\n", i, strings.Repeat("x", i%50))
	}
	all := New(256 << 10)
	defer all.Close()
	log := all.Open(&cluster{text: text.String()}, 1, &pb.Attempt{Number: 1}, nil)
	defer log.Release()
	end, err := log.LastLines(t.Context(), lines)
	if err != nil || len(end) == 0 || !strings.HasPrefix(end[0].Spans[0].Text, "line 199") || !strings.HasPrefix(end[len(end)-1].Spans[0].Text, "line 200000") {
		t.Errorf("its end is %v, %v", end, err)
	}
	if s := log.WaitIndexed(t.Context()); s.Lines != lines || s.Bytes != int64(text.Len()) {
		t.Fatalf("there are %+v", s)
	}
	for _, from := range []int{1, 2, 999, lines / 2, lines/2 + 1, lines - 3} {
		got, err := log.Lines(t.Context(), from, 4)
		if err != nil || len(got) != 4 {
			t.Fatalf("%d lines from %d, %v", len(got), from, err)
		}
		for i, l := range got {
			red := l.Spans[0].Style.Classes() == "c1"
			if l.Number != from+i || !strings.Contains(l.Spans[0].Text, fmt.Sprintf("line %d ", l.Number)) || red != (l.Number >= lines/2) {
				t.Errorf("line %d from %d is %v", i, from, l)
			}
		}
	}
	found, more, err := log.Find(t.Context(), "LINE 19999")
	if err != nil || more || len(found) != 11 || found[0] != 19999 || found[10] != 199999 {
		t.Errorf("found %v, %v, %v", found, more, err)
	}
}
