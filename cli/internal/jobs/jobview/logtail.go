package jobview

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// tailFunc has the signature of client.Client.Tail.
type tailFunc func(context.Context, *pb.ReadLogRequest, func(*pb.LogData) error) error

var errEnoughRead = errors.New("enough of the log has been read")

// SeekLastLines sets req.Offset to the start of the last lines of a log. It reads the log backwards
// in growing blocks, and only as far as necessary.
func SeekLastLines(ctx context.Context, tail tailFunc, req *pb.ReadLogRequest, lines int) error {
	const firstBlock, largestBlock = 64 << 10, 8 << 20
	var block []byte
	var start int64 // the offset of block in the log
	read := func(offset, n int64) error {
		block = block[:0]
		err := tail(ctx, &pb.ReadLogRequest{Job: req.Job, Attempt: req.Attempt, Offset: offset, Stale: req.Stale}, func(d *pb.LogData) error {
			if len(block) == 0 {
				start = d.Offset
			}
			req.Attempt = max(req.Attempt, d.Attempt) // stay with this attempt, since a new one may begin meanwhile
			block = append(block, d.Data[:min(int64(len(d.Data)), n-int64(len(block)))]...)
			if int64(len(block)) == n {
				return errEnoughRead
			}
			return nil
		})
		if errors.Is(err, errEnoughRead) {
			return nil
		}
		return err
	}
	if err := read(-firstBlock, firstBlock); err != nil {
		return err
	}
	req.Offset = start + int64(len(block))
	if lines == 0 {
		return nil
	}
	block = bytes.TrimSuffix(block, []byte("\n")) // the final newline does not start another line
	for size := int64(firstBlock); ; size = min(2*size, largestBlock) {
		for i := bytes.LastIndexByte(block, '\n'); i >= 0; i = bytes.LastIndexByte(block[:i], '\n') {
			lines--
			if lines == 0 {
				req.Offset = start + int64(i) + 1
				return nil
			}
		}
		req.Offset = start
		if start == 0 {
			return nil
		}
		if err := read(max(start-size, 0), min(size, start)); err != nil || len(block) == 0 {
			return err // if err is nil, the caller's read from req.Offset reports why earlier lines are missing
		}
	}
}

// logTimeLayout is the format of the time before each log line. It has a fixed width.
const logTimeLayout = "2006-01-02T15:04:05.000Z "

// Timestamper writes a log with the time before each line.
type Timestamper struct {
	To      io.Writer
	Warn    func() // called for the first line without a time
	attempt uint32
	midLine bool
	erased  bool   // a terminal would overwrite the timestamp with the text that follows
	stamp   []byte // the timestamp of the current line
	warned  bool
	out     []byte
}

func (t *Timestamper) WriteData(d *pb.LogData) error {
	if len(d.Data) == 0 {
		return nil
	}
	writtenAt := client.LogTimes(d)
	t.out = t.out[:0]
	if d.Attempt != t.attempt && t.midLine {
		t.out = append(t.out, '\n')
		t.midLine = false
	}
	t.attempt = d.Attempt
	offset := d.Offset
	for line := range bytes.Lines(d.Data) {
		at, hasTime := writtenAt(offset)
		offset += int64(len(line))
		if !t.midLine {
			line = bytes.TrimLeft(line, "\r")
			if len(line) == 0 { // carriage returns at the start of a line do not move the cursor
				continue
			}
			t.stamp = t.stamp[:0]
			t.erased = false
			if hasTime {
				t.stamp = at.UTC().AppendFormat(t.stamp, logTimeLayout)
			} else if !t.warned {
				t.warned = true
				t.Warn()
			}
			t.out = append(t.out, t.stamp...)
		}
		t.appendLine(line)
		t.midLine = line[len(line)-1] != '\n'
	}
	_, err := t.To.Write(t.out)
	return err
}

// lineRestart matches the control sequences that move a terminal's cursor to the start of the line,
// or erase the line.
var lineRestart = lazyregexp.New(`(\r|\x1b\[[01]?G|\x1b\[[12]K)+`)

// appendLine adds a line, or part of a line, to the output. It repeats the timestamp wherever a
// progress display restarts the line.
func (t *Timestamper) appendLine(line []byte) {
	for len(line) > 0 {
		text := line
		restart := []byte(nil)
		if bytes.ContainsAny(line, "\r\x1b") {
			if at := lineRestart.FindIndex(line); at != nil {
				text = line[:at[0]]
				restart = line[at[0]:at[1]]
			}
		}
		if t.erased && len(text) > 0 && text[0] != '\n' {
			t.out = append(t.out, t.stamp...)
			t.erased = false
		}
		t.out = append(append(t.out, text...), restart...)
		t.erased = t.erased || len(restart) > 0
		line = line[len(text)+len(restart):]
	}
}
