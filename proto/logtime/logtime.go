// Package logtime records when the parts of a build's log were written. The times are stored
// separately from the log's bytes.
//
// The times of a log of any size take at most MaxBytes. They are accurate to a tenth of a second
// for a short build, and to about a thousandth of its duration for a long build. Output that
// follows a longer silence than that, and the first lines of sections, have their exact times.
//
// To read the times, set Times in a ReadLogRequest. Each LogData then has the marks for its data,
// and the message that completes the log has all marks. See docs/design/buildlog.md.
package logtime

import (
	"encoding/binary"
	"errors"
	"sort"
	"time"
)

// MaxBytes limits the encoded marks of a log.
const MaxBytes = 4 << 10

const (
	format    = 1       // format version, the first byte of the encoding
	maxOffset = 1 << 50 // beyond any log
	maxMs     = 1 << 47 // in the year 6429
)

// Mark records when the log byte at Offset was written. The time also applies to all bytes up to
// the next mark.
type Mark struct {
	Offset  int64
	Ms      int64 // since the epoch, by the worker's clock
	section bool  // a section begins here, so thinning keeps the mark
}

// Marks is the list of time marks of one log. Offsets increase, and times never decrease. No method
// modifies its receiver.
type Marks []Mark

// countUpTo returns how many marks are at or before an offset.
func (m Marks) countUpTo(offset int64) int {
	return sort.Search(len(m), func(i int) bool { return m[i].Offset > offset })
}

// At returns when the byte at an offset was written. ok is false if that was not recorded.
func (m Marks) At(offset int64) (t time.Time, ok bool) {
	n := m.countUpTo(offset)
	if n == 0 {
		return time.Time{}, false
	}
	return time.UnixMilli(m[n-1].Ms), true
}

// Covering returns the marks that give the times of the n bytes starting at offset.
func (m Marks) Covering(offset, n int64) Marks {
	if n <= 0 {
		return nil
	}
	return m[max(m.countUpTo(offset)-1, 0):m.countUpTo(offset+n-1)]
}

// Merge returns m with newer appended. Marks of m at or after the first newer mark are dropped. If
// the encoded result exceeds MaxBytes, Merge drops marks that are close in time.
func (m Marks) Merge(newer Marks) Marks {
	if len(newer) == 0 {
		return m
	}
	if last := len(m) - 1; last >= 0 && len(newer) == 1 && m[last] == newer[0] {
		return m // the usual case while a build writes fast
	}
	n := m.countUpTo(newer[0].Offset - 1)
	for n > 0 && m[n-1].Ms > newer[0].Ms {
		n--
	}
	merged := append(m[:n:n], newer...)
	for step := int64(finestStep); len(merged.Encode()) > MaxBytes; step = coarserStep(step) {
		merged = merged.dropCloseMarks(step)
	}
	return merged
}

// Encode returns the marks as bytes, or nil if there are none. The encoding is a format number, and
// then two varints for each mark: its differences in offset and time from the previous mark.
func (m Marks) Encode() []byte {
	if len(m) == 0 {
		return nil
	}
	data := append(make([]byte, 0, 16+4*len(m)), format)
	last := Mark{}
	for _, mark := range m {
		data = appendMark(data, last, mark)
		last = mark
	}
	return data
}

func appendMark(data []byte, last, mark Mark) []byte {
	elapsed := uint64(mark.Ms-last.Ms) << 1
	if mark.section {
		elapsed |= 1
	}
	return binary.AppendUvarint(binary.AppendUvarint(data, uint64(mark.Offset-last.Offset)), elapsed)
}

var errInvalid = errors.New("the times of the log are damaged, or in a later format")

// Decode is the inverse of Encode. It is safe for untrusted data.
func Decode(data []byte) (Marks, error) {
	if len(data) == 0 {
		return nil, nil
	}
	if len(data) > MaxBytes || data[0] != format {
		return nil, errInvalid
	}
	var marks Marks
	var last Mark
	for data = data[1:]; len(data) > 0; {
		distance, n := binary.Uvarint(data)
		repeatsOffset := distance == 0 && len(marks) > 0
		if n <= 0 || distance > uint64(maxOffset-last.Offset) || repeatsOffset {
			return nil, errInvalid
		}
		elapsed, k := binary.Uvarint(data[n:])
		if k <= 0 || elapsed>>1 > uint64(maxMs-last.Ms) {
			return nil, errInvalid
		}
		last = Mark{last.Offset + int64(distance), last.Ms + int64(elapsed>>1), elapsed&1 == 1}
		marks = append(marks, last)
		data = data[n+k:]
	}
	return marks, nil
}
