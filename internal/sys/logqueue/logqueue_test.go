package logqueue

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/testenv"
)

// stalledReader takes no line until resume is closed.
type stalledReader struct {
	resume chan struct{}
	lines  []string
}

func (r *stalledReader) Write(line []byte) (int, error) {
	<-r.resume
	r.lines = append(r.lines, string(line))
	return len(line), nil
}

func newStalledQueue() (*Queue, *stalledReader) {
	reader := &stalledReader{resume: make(chan struct{})}
	return New(reader, func(w io.Writer) hclog.Logger {
		return hclog.New(&hclog.LoggerOptions{Output: w, JSONFormat: true, Level: hclog.Error})
	}), reader
}

func countDroppedLines(t *testing.T) int {
	registry := prometheus.NewRegistry()
	registry.MustRegister(DroppedLines)
	families, err := registry.Gather()
	testenv.Must(t, err)
	return int(families[0].Metric[0].Counter.GetValue())
}

func TestQueueDropsOnlyBeyondItsLimitAndSaysWhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept, dropped = MaxBytes / 1024, 7
		q, reader := newStalledQueue()
		before := countDroppedLines(t)
		var written []string
		for i := range kept + dropped {
			written = append(written, fmt.Sprintf("%1023d\n", i))
			fmt.Fprint(q, written[i])
		}
		if got := countDroppedLines(t) - before; got != dropped {
			t.Errorf("the metric counts %d lines, want %d", got, dropped)
		}
		close(reader.resume)
		q.Flush()
		fmt.Fprintln(q, "later")
		q.Flush()

		if len(reader.lines) != kept+2 || !slices.Equal(reader.lines[:kept], written[:kept]) || reader.lines[kept+1] != "later\n" {
			t.Fatalf("the reader has %d lines, want the first %d, a notice and the later one", len(reader.lines), kept)
		}
		var notice struct{ Lines int }
		testenv.Must(t, json.Unmarshal([]byte(reader.lines[kept]), &notice))
		if notice.Lines != dropped {
			t.Errorf("the notice is %s", reader.lines[kept])
		}
	})
}

func TestFlushWaitsTwoSecondsAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, reader := newStalledQueue()
		fmt.Fprintln(q, "last")
		time.AfterFunc(3*time.Second, func() { close(reader.resume) })
		for _, want := range []time.Duration{2 * time.Second, time.Second, 0} {
			began := time.Now()
			q.Flush()
			if waited := time.Since(began); waited != want {
				t.Errorf("waited %v, want %v", waited, want)
			}
		}
		if !slices.Equal(reader.lines, []string{"last\n"}) {
			t.Errorf("the reader has %q", reader.lines)
		}
	})
}
