package logview

import (
	"bytes"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/web/term"
)

const (
	checkpointBytes = 64 << 10 // distance between checkpoints
	maxSteps        = 2000
	maxTimes        = 24 * 60 * 60
	maxHead         = 240 // bytes of a step's title
)

// checkpoint is the start of a line from which reading can begin.
type checkpoint struct {
	offset int64
	lines  int // number of lines before it
	style  term.Style
}

// Step is a section of a log that begins with a line in which the build engine announces it.
type Step struct {
	Line  int
	Title string
}

// arrival records when a line arrived. It also covers the following lines, up to the next arrival.
type arrival struct {
	line int
	at   int64 // in seconds since the epoch
}

// index holds the metadata of a log, but not its bytes. Its slices are append-only.
type index struct {
	checkpoints []checkpoint
	steps       []Step
	times       []arrival
	size        int64
	lines       int  // number of complete lines
	open        bool // a partial line follows them

	isStep func(line []byte) bool // nil if the engine announces no steps
	head   []byte                 // start of the last line, which may announce a step
	style  term.Style
	esc    []byte // an escape sequence cut off by the end of the last chunk
}

func newIndex(isStep func([]byte) bool) index {
	return index{checkpoints: []checkpoint{{}}, isStep: isStep}
}

// addBytes indexes the next bytes of the log. now is their arrival time, or zero if unknown.
func (x *index) addBytes(data []byte, now time.Time) {
	if at := now.Unix(); !now.IsZero() && len(x.times) < maxTimes && (len(x.times) == 0 || x.times[len(x.times)-1].at != at) {
		x.times = append(x.times, arrival{x.lines + 1, at})
	}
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
	if x.isStep == nil || len(x.steps) == maxSteps {
		return
	}
	x.head = append(x.head, line[:min(len(line), maxHead-min(len(x.head), maxHead))]...)
	if line[len(line)-1] == '\n' && x.isStep(x.head) {
		x.steps = append(x.steps, Step{x.lines + 1, term.Sanitize(string(bytes.ToValidUTF8(bytes.TrimRight(x.head, "\r\n"), []byte("\ufffd"))))})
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

// arrivalTime returns when a line arrived, in seconds since the epoch, or 0 if unknown.
func (x *index) arrivalTime(line int) int64 {
	i, found := slices.BinarySearchFunc(x.times, line, func(a arrival, line int) int { return a.line - line })
	if !found {
		i--
	}
	if i < 0 {
		return 0
	}
	return x.times[i].at
}
