package diskspace

import (
	"bytes"
	"io"
)

// complaints are the messages with which Unix, Windows and git report a full disk. Each
// lacks its first letter, whose case varies.
var complaints = [][]byte{
	[]byte("o space left on device"), []byte("ot enough space on the disk"), []byte("nable to write file"), []byte("ut of diskspace"),
}

// brokenDiskComplaints are like complaints, for a disk that has turned read-only or fails.
var brokenDiskComplaints = [][]byte{[]byte("ead-only file system"), []byte("nput/output error")}

// longestComplaint is at least the length of each complaint.
const longestComplaint = 32

func isComplaint(text []byte) bool { return containsAny(text, complaints) }

func containsAny(text []byte, messages [][]byte) bool {
	for _, message := range messages {
		if bytes.Contains(text, message) {
			return true
		}
	}
	return false
}

// ScanOutput returns a writer that passes a build's output on to out, and records in w whether the
// output reports a full or broken disk.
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
	if containsAny(s.tail, brokenDiskComplaints) || containsAny(p, brokenDiskComplaints) {
		s.watch.noteBrokenDiskComplaint()
	}
	last := s.tail
	if len(p) > longestComplaint {
		last = p
	}
	s.tail = append(s.tail[:0], last[max(0, len(last)-longestComplaint):]...)
	return s.to.Write(p)
}
