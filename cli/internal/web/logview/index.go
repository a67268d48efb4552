package logview

import (
	"bytes"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/web/term"
)

const (
	checkpointBytes = 64 << 10 // bytes between two places from which lines can be read
	maxSteps        = 2000
	maxTimes        = 24 * 60 * 60
	maxHead         = 240 // bytes of a step's title
)

// checkpoint is the beginning of a line.
type checkpoint struct {
	offset int64
	lines  int // before it
	style  term.Style
}

// Step is a part of a log that the engine has announced with a line.
type Step struct {
	Line  int
	Title string
}

// arrival says when a line and those after it came, up to the next one.
type arrival struct {
	line int
	at   int64 // in seconds since the epoch
}

// index is what is known of a log without its bytes. Its slices only grow.
type index struct {
	checkpoints []checkpoint
	steps       []Step
	times       []arrival
	size        int64
	lines       int  // that have ended
	open        bool // another one has begun

	isStep func(line []byte) bool // nil: the engine announces none
	head   []byte                 // of the last line, while it may announce a step
	style  term.Style
	esc    []byte // an escape sequence that the last piece has cut
}

func newIndex(isStep func([]byte) bool) index {
	return index{checkpoints: []checkpoint{{}}, isStep: isStep}
}

// addBytes takes the next bytes. now is when they came; zero: nobody knows.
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

// scanLine looks for colours, and for the title of a step, in a line or a part of one.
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

// lineCount counts the line that has only begun.
func (x *index) lineCount() int {
	if x.open {
		return x.lines + 1
	}
	return x.lines
}

// checkpointBefore is the last mark that is not after a line.
func (x *index) checkpointBefore(line int) checkpoint {
	i, found := slices.BinarySearchFunc(x.checkpoints, line-1, func(m checkpoint, lines int) int { return m.lines - lines })
	if !found {
		i--
	}
	return x.checkpoints[max(i, 0)]
}

// arrivalTime is when a line came, in seconds since the epoch; 0: nobody knows.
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
