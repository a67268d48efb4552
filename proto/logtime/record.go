package logtime

import (
	"bytes"
	"time"
)

const (
	finestStep = 100 // milliseconds between the marks of a short build
	// fineBytes limits the encoded size of marks while they are less than a second apart. It is
	// small because the cluster keeps the marks of all jobs in memory.
	fineBytes = 512
	// maxSections is how many marks are kept for the starts of log sections. That many marks fit in
	// MaxBytes, however large their offsets and times are.
	maxSections  = 200
	sectionStep  = 10      // milliseconds; a section that starts sooner after a mark gets no mark
	scannedBytes = 2 << 10 // how much of each write is searched for a section start
)

func coarserStep(step int64) int64 { return step + step/4 }

// dropCloseMarks returns the marks that are at least step milliseconds after the last mark kept,
// and the marks of sections. No smaller set of marks keeps the error below step.
func (m Marks) dropCloseMarks(step int64) Marks {
	kept := make(Marks, 0, len(m))
	sections := 0
	for i, mark := range m {
		mark.section = mark.section && sections < maxSections
		if mark.section {
			sections++
		}
		if i == 0 || mark.section || mark.Ms-kept[len(kept)-1].Ms >= step {
			kept = append(kept, mark)
		}
	}
	return kept
}

// Recorder collects the marks of a log while it is written. The zero value is ready for a new log.
type Recorder struct {
	marks    Marks
	size     int       // encoded size of marks
	step     int64     // milliseconds between marks
	sections int       // number of section marks
	began    time.Time // base for monotonic times, so that clock changes have no effect
}

// Resume returns a recorder that continues after the given marks.
func Resume(marks Marks) Recorder { return Recorder{marks: marks, size: len(marks.Encode())} }

// Marks returns the marks so far. Later calls of Record do not change them.
func (r *Recorder) Marks() Marks { return r.marks[:len(r.marks):len(r.marks)] }

// Record notes that data was written at an offset, and reports whether that changed the marks.
func (r *Recorder) Record(offset int64, data []byte, now time.Time) bool {
	if r.began.IsZero() {
		r.began = now
		r.step = finestStep
	}
	mark := Mark{Offset: offset, Ms: r.began.Add(now.Sub(r.began)).UnixMilli()}
	last := Mark{}
	if len(data) == 0 || mark.Ms < 0 || mark.Ms > maxMs {
		return false
	}
	if len(r.marks) == 0 {
		r.size = 1
	} else {
		last = r.marks[len(r.marks)-1]
		if offset <= last.Offset || mark.Ms-last.Ms < sectionStep {
			return false
		}
		mark.section = r.sections < maxSections && mayBeginSection(data)
		if mark.section {
			r.sections++
		} else if mark.Ms-last.Ms < r.step {
			return false
		}
	}
	r.marks = append(r.marks, mark)
	r.size += len(appendMark(nil, last, mark))
	for r.size > MaxBytes || (r.size > fineBytes && r.step < 900) {
		r.step = coarserStep(r.step)
		r.marks = r.marks.dropCloseMarks(r.step)
		r.size = len(r.marks.Encode())
	}
	return true
}

var sectionPrefixes = []string{"::group::", "::endgroup::", "##[group]", "##[endgroup]", "--- ", "+++ ", "~~~ ", "Step ", "(run "}

// mayBeginSection reports whether a line near the start of data looks like the start or end of a
// log section. A wrong guess only costs a mark, or a little precision.
func mayBeginSection(data []byte) bool {
	for line := range bytes.Lines(data[:min(len(data), scannedBytes)]) {
		if line[0] == '[' && bytes.Contains(line, []byte("] RUN ")) {
			return true
		}
		for _, prefix := range sectionPrefixes {
			if line[0] == prefix[0] && bytes.HasPrefix(line, []byte(prefix)) {
				if isGoResult := len(line) > 8 && line[0] == '-' && line[8] == ':'; !isGoResult {
					return true
				}
			}
		}
	}
	return false
}
