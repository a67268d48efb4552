package diskspace

import (
	"bytes"
	"io"
)

// complaints are the messages with which Unix, Windows and git checkout report a full disk. Each
// lacks its first letter, whose case varies.
var complaints = [][]byte{[]byte("o space left on device"), []byte("ot enough space on the disk"), []byte("nable to write file")}

// longestComplaint is at least the length of each of the complaints.
const longestComplaint = 32

func isComplaint(text []byte) bool {
	for _, complaint := range complaints {
		if bytes.Contains(text, complaint) {
			return true
		}
	}
	return false
}

// ScanOutput returns a writer that passes a build's output on to out, and records in w whether the
// output reports a full disk.
func (w *Watch) ScanOutput(out io.Writer) io.Writer {
	if w == nil {
		return out
	}
	return &complaintScanner{watch: w, to: out}
}

type complaintScanner struct {
	watch *Watch
	to    io.Writer
	tail  []byte // the end of the earlier output, since a complaint may span writes
}

func (s *complaintScanner) Write(p []byte) (int, error) {
	s.tail = append(s.tail, p[:min(len(p), longestComplaint)]...)
	if isComplaint(s.tail) || isComplaint(p) {
		s.watch.noteComplaint()
	}
	last := s.tail
	if len(p) > longestComplaint {
		last = p
	}
	s.tail = append(s.tail[:0], last[max(0, len(last)-longestComplaint):]...)
	return s.to.Write(p)
}
