// Package recentlog keeps the latest lines of a node's own log in memory, and sends recent and new
// lines to readers. A slow reader loses lines; it never delays the node.
//
// The design is described in docs/design/scheduler.md.
package recentlog

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	maxRecentBytes  = 1 << 20   // bytes of recent lines
	maxPendingBytes = 1 << 20   // bytes of lines that wait for one reader
	maxLineBytes    = 16 << 10  // bytes of one line
	maxBatchBytes   = 256 << 10 // bytes of one message
	maxReaders      = 16
)

// Log receives every line from an hclog.InterceptLogger.
type Log struct {
	level  hclog.Level
	lowest atomic.Int32 // the lowest level that the node or any reader wants

	mu      sync.Mutex
	recent  lineQueue
	readers map[*reader]struct{}
	text    bytes.Buffer
	format  hclog.SinkAdapter // writes to text
}

var _ hclog.SinkAdapter = (*Log)(nil)

// lineQueue is a queue of lines with a size limit.
type lineQueue struct {
	all  []*pb.NodeLogLine
	size int
}

func (l *lineQueue) push(line *pb.NodeLogLine, limit int) (dropped int) {
	l.all = append(l.all, line)
	l.size += len(line.Text)
	for l.size > limit {
		l.size -= len(l.all[0].Text)
		l.all[0] = nil
		l.all = l.all[1:]
		dropped++
	}
	return dropped
}

// reader is the state of one call of Read.
type reader struct {
	level   hclog.Level
	pending lineQueue
	lost    uint64
	wake    chan struct{}
}

// New returns a log that keeps lines at or above the node's own log level.
func New(level hclog.Level) *Log {
	l := &Log{level: level, readers: map[*reader]struct{}{}}
	l.lowest.Store(int32(level))
	l.format = hclog.NewSinkAdapter(&hclog.LoggerOptions{Level: hclog.Trace, Output: &l.text, DisableTime: true})
	return l
}

// Accept receives a line that the node logs, at any level.
func (l *Log) Accept(name string, level hclog.Level, msg string, args ...any) {
	if int32(level) < l.lowest.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text.Reset()
	l.format.Accept(name, level, msg, args...)
	_, text, _ := strings.Cut(l.text.String(), "]")
	text = strings.TrimSpace(text)
	if len(text) > maxLineBytes {
		text = strings.ToValidUTF8(text[:maxLineBytes], "") + "…"
	}
	line := &pb.NodeLogLine{AtMs: time.Now().UnixMilli(), Level: level.String(), Text: strings.ToValidUTF8(text, "�")}
	if level >= l.level {
		l.recent.push(line, maxRecentBytes)
	}
	for r := range l.readers {
		if level < r.level {
			continue
		}
		r.lost += uint64(r.pending.push(line, maxPendingBytes))
		syncs.Wake(r.wake)
	}
}

// Read sends the recent lines at or above a level. With follow, it then sends new lines until ctx
// ends. An empty level means the node's own log level.
func (l *Log) Read(ctx context.Context, level string, follow bool, send func(*pb.NodeLog) error) error {
	from := hclog.LevelFromString(level)
	if level == "" {
		from = l.level
	}
	if from == hclog.NoLevel {
		return &fsm.Refusal{Kind: fsm.Invalid, Message: fmt.Sprintf("level %q is unknown: use trace, debug, info, warn or error", level)}
	}
	r := &reader{level: from, wake: make(chan struct{}, 1)}
	if err := l.addReader(r, follow); err != nil {
		return err
	}
	defer l.removeReader(r)
	if err := l.sendPending(r, send); err != nil {
		return err
	}
	if err := send(&pb.NodeLog{Recent: true}); err != nil || !follow {
		return err
	}
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := l.sendPending(r, send); err != nil {
			return err
		}
	}
}

// addReader gives the reader the recent lines and, if it follows, all later ones.
func (l *Log) addReader(r *reader, follow bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if follow && len(l.readers) >= maxReaders {
		return &fsm.Refusal{
			Kind:    fsm.Full,
			Message: fmt.Sprintf("%d readers already follow this node's log, which is the limit: end one of them first", maxReaders),
		}
	}
	for _, line := range l.recent.all {
		if hclog.LevelFromString(line.Level) >= r.level {
			r.pending.push(line, maxRecentBytes)
		}
	}
	if follow {
		l.readers[r] = struct{}{}
		l.updateLowestLevel()
	}
	return nil
}

func (l *Log) removeReader(r *reader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.readers, r)
	l.updateLowestLevel()
}

func (l *Log) updateLowestLevel() {
	lowest := l.level
	for r := range l.readers {
		lowest = min(lowest, r.level)
	}
	l.lowest.Store(int32(lowest))
}

// sendPending sends the lines that wait for the reader.
func (l *Log) sendPending(r *reader, send func(*pb.NodeLog) error) error {
	l.mu.Lock()
	all := r.pending.all
	lost := r.lost
	r.pending = lineQueue{}
	r.lost = 0
	l.mu.Unlock()
	for len(all) > 0 || lost > 0 {
		n := 0
		size := 0
		for n < len(all) && size < maxBatchBytes {
			size += len(all[n].Text)
			n++
		}
		if err := send(&pb.NodeLog{Lines: all[:n], Lost: lost}); err != nil {
			return err
		}
		all = all[n:]
		lost = 0
	}
	return nil
}
