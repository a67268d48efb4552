package logview

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/internal/text/term"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// MaxLines is the most lines that one call returns. It returns fewer if they are long.
	MaxLines = 1000
	maxSpans = 20_000
	maxText  = 1 << 20
	maxLine  = 256 << 10 // bytes of a line that are processed

	readAhead   = 2
	searchAhead = 32
	endBytes    = 32 << 10
	maxFound    = 1000
)

// Line is a rendered line.
type Line struct {
	Number int
	Spans  []term.Span
	Cut    bool  // the line was truncated
	At     int64 // when it was written, in seconds since the epoch; 0 if unknown
	Hidden bool  // the line was overwritten, or only marks the end of a step
	Own    bool  // the worker wrote it, not the build
}

// Lines returns up to count lines, starting at line from.
func (lg *Log) Lines(ctx context.Context, from, count int) (lines []Line, err error) {
	lg.mu.Lock()
	start := lg.index.checkpointBefore(max(from, 1))
	known := lg.index
	lg.mu.Unlock()
	count = min(count, MaxLines)
	style := start.style
	number := start.lines
	spans := 0
	text := 0
	err = lg.forEachLine(ctx, start.offset, readAhead, func(line []byte, offset int64, cut bool) bool {
		number++
		if number >= from && number <= known.lineCount() {
			shown := lg.renderLine(&known, number, line, style)
			shown.Cut = shown.Cut || (cut && !shown.Hidden)
			shown.At = known.timeAt(offset) / 1000
			lines = append(lines, shown)
			spans += len(shown.Spans)
			for _, s := range shown.Spans {
				text += len(s.Text) + len(s.Link)
			}
		}
		style = term.StyleAfter(line, style)
		hasRoom := len(lines) < count && spans < maxSpans && text < maxText
		return hasRoom && number < known.lineCount()
	})
	return lines, err
}

func (lg *Log) renderLine(known *index, number int, text []byte, style term.Style) Line {
	step := known.stepAt(number)
	text, hidden := lg.shownText(number, text)
	if (hidden && step.Kind == "") || step.Kind == End {
		return Line{Number: number, Hidden: true}
	}
	if hidden || step.untitled { // show the step's title, since a step needs a heading
		return Line{Number: number, Spans: []term.Span{{Text: step.Title}}}
	}
	spans, cut := term.Line(text, style)
	if step.marker != "" && bytes.HasPrefix(term.Text(text), []byte(step.marker)) {
		spans = term.TrimSpans(spans, len(step.marker))
	}
	return Line{Number: number, Spans: term.WithLinks(spans), Cut: cut, Own: number <= known.opening || failure.IsWorkersLine(text)}
}

// shownText returns the text that a line shows after later output has overwritten it. hidden is
// true if the line is no longer visible.
func (lg *Log) shownText(number int, text []byte) (_ []byte, hidden bool) {
	lg.mu.Lock()
	defer lg.mu.Unlock()
	return lg.index.screen.Shown(number, text)
}

// LastLines returns up to count lines from the end of the log, without their numbers. It reads them by
// offset, so it need not wait for a large log to be indexed.
func (lg *Log) LastLines(ctx context.Context, count int) (lines []Line, err error) {
	var text []byte
	whole := false
	err = lg.key.source.Tail(ctx, &pb.ReadLogRequest{Job: lg.key.job, Attempt: lg.key.attempt, Offset: -endBytes}, func(d *pb.LogData) error {
		if len(text) == 0 {
			whole = d.Offset == 0
		}
		text = append(text, d.Data...)
		if len(text) >= endBytes {
			return errStop
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStop) {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	if !whole { // drop the partial first line
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	var style term.Style
	for line := range bytes.Lines(text) {
		spans, cut := term.Line(line, style)
		lines = append(lines, Line{Spans: spans, Cut: cut})
		style = term.StyleAfter(line, style)
	}
	return lines[max(len(lines)-count, 0):], nil
}

// forEachLine calls f for each line from offset, which must be the start of a line, until f returns false. An
// overlong line is shortened as by appendToLine, and cut tells f whether visible text was lost.
func (lg *Log) forEachLine(ctx context.Context, offset int64, ahead int, f func(line []byte, offset int64, cut bool) bool) error {
	start := offset // offset of the current line
	var begun []byte
	cut := false
	for {
		data, err := lg.readBlock(ctx, offset, ahead)
		if err != nil {
			return err
		}
		if len(data) == 0 {
			if len(begun) > 0 {
				f(begun, start, cut)
			}
			return ctx.Err()
		}
		offset += int64(len(data))
		for len(data) > 0 {
			i := bytes.IndexByte(data, '\n')
			if i < 0 {
				begun, cut = appendToLine(begun, data, cut)
				break
			}
			line := data[:i+1]
			if len(begun) > 0 {
				line, cut = appendToLine(begun, line, cut)
			}
			if !f(line, start, cut) {
				return nil
			}
			data = data[i+1:]
			begun = begun[:0]
			cut = false
			start = offset - int64(len(data))
		}
	}
}

// appendToLine appends more to line. If the result is too long, it drops the text that a carriage return has
// overwritten, or else truncates the line.
func appendToLine(line, more []byte, cut bool) ([]byte, bool) {
	line = append(line, more...)
	if len(line) <= maxLine {
		return line, cut
	}
	if i := bytes.LastIndexByte(line[:len(line)-1], '\r'); i >= 0 && len(line)-i <= maxLine {
		return slices.Delete(line, 0, i+1), cut
	}
	return line[:maxLine], true
}

// Find returns the numbers of the lines that contain text, ignoring case. more reports whether it stopped at
// maxFound matches. An empty text matches nothing.
func (lg *Log) Find(ctx context.Context, text string) (found []int, more bool, err error) {
	wanted := bytes.ToLower([]byte(text))
	if len(wanted) == 0 {
		return nil, false, nil
	}
	if err := lg.owner.searching.Acquire(ctx, 1); err != nil {
		return nil, false, context.Cause(ctx)
	}
	defer lg.owner.searching.Release(1)
	number := 0
	var low []byte
	err = lg.forEachLine(ctx, 0, searchAhead, func(line []byte, _ int64, _ bool) bool {
		number++
		line, _ = lg.shownText(number, line)
		if bytes.IndexByte(line, 0x1b) >= 0 || bytes.IndexByte(line, '\r') >= 0 {
			line = term.Text(line)
		}
		low = appendLower(low[:0], line)
		if bytes.Contains(low, wanted) {
			more = len(found) == maxFound
			if more {
				return false
			}
			found = append(found, number)
		}
		return ctx.Err() == nil
	})
	return found, more, err
}

// appendLower is bytes.ToLower with a reusable buffer. It is fast for ASCII text.
func appendLower(to, text []byte) []byte {
	to = append(to, text...)
	for i, b := range to {
		if b >= 'A' && b <= 'Z' {
			to[i] = b + 'a' - 'A'
		} else if b >= 0x80 {
			return bytes.ToLower(to)
		}
	}
	return to
}
