package logview

import (
	"bytes"
	"slices"

	"github.com/weirbuild/weir/internal/text/term"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/proto/logtime"
)

const (
	checkpointBytes = 64 << 10 // distance between checkpoints
	maxHead         = 240      // bytes kept from the start of a line, for a step's title
)

// checkpoint is the start of a line from which reading can begin.
type checkpoint struct {
	offset int64
	lines  int // number of lines before it
	style  term.Style
}

// index holds the metadata of a log, but not its bytes. Existing elements of its slices never
// change, so a copy of an index stays valid. The exception is screen, which copies share.
type index struct {
	checkpoints []checkpoint
	sections    sections
	screen      *term.Screen
	marks       logtime.Marks
	size        int64
	lines       int  // number of complete lines
	open        bool // a partial line follows the complete lines
	opening     int  // number of lines that the worker wrote before the build's output

	start int64  // offset of the last line
	head  []byte // first bytes of the last line, which may announce a step
	style term.Style
	esc   []byte // an escape sequence cut off by the end of the last chunk
}

func newIndex(isStep func([]byte) bool) index {
	return index{checkpoints: []checkpoint{{}}, sections: sections{isStep: isStep}, screen: new(term.Screen)}
}

// addBytes indexes the next bytes of the log.
func (x *index) addBytes(data []byte) {
	for len(data) > 0 {
		line := data
		i := bytes.IndexByte(data, '\n')
		if i >= 0 {
			line = data[:i+1]
		}
		data = data[len(line):]
		x.scanLine(line)
		x.size += int64(len(line))
		x.open = i < 0
		if x.open {
			return
		}
		x.lines++
		x.head = x.head[:0]
		x.start = x.size
		if x.size-x.checkpoints[len(x.checkpoints)-1].offset >= checkpointBytes {
			x.checkpoints = append(x.checkpoints, checkpoint{x.size, x.lines, x.style})
		}
	}
}

// scanLine looks for style changes and a step title in a line or part of a line.
func (x *index) scanLine(line []byte) {
	if len(x.esc) > 0 || bytes.IndexByte(line, 0x1b) >= 0 {
		text := append(x.esc, line...)
		whole := text[:term.CompleteLen(text)]
		x.style = term.StyleAfter(whole, x.style)
		x.esc = slices.Clone(text[len(whole):])
	}
	x.screen.Add(line)
	x.head = append(x.head, line[:min(len(line), maxHead-len(x.head))]...)
	if line[len(line)-1] != '\n' {
		return
	}
	x.sections.addLine(x.head, x.lines+1, x.start)
	if x.opening == x.lines && (failure.IsOpeningLine(x.head) || failure.IsWorkersLine(x.head)) {
		x.opening++
	}
}

// lineCount returns the number of lines, including a partial last line.
func (x *index) lineCount() int {
	if x.open {
		return x.lines + 1
	}
	return x.lines
}

// checkpointBefore returns the last checkpoint at or before a line.
func (x *index) checkpointBefore(line int) checkpoint {
	i, found := slices.BinarySearchFunc(x.checkpoints, line-1, func(m checkpoint, lines int) int { return m.lines - lines })
	if !found {
		i--
	}
	return x.checkpoints[max(i, 0)]
}

// timeAt returns when a byte was written, in milliseconds since the epoch, or 0 if unknown.
func (x *index) timeAt(offset int64) int64 {
	if at, ok := x.marks.At(offset); ok {
		return at.UnixMilli()
	}
	return 0
}

// stepAt returns the step that begins at a line, or the zero step.
func (x *index) stepAt(line int) Step {
	if i, ok := slices.BinarySearchFunc(x.sections.steps, line, func(s Step, line int) int { return s.Line - line }); ok {
		return x.sections.steps[i]
	}
	return Step{}
}
