package buildlog

import "github.com/weirbuild/weir/proto/logtime"

// mergeTimes adds the time marks that came with a chunk. It ignores invalid marks, because the log
// is worth keeping without them. term.mu is held.
func (f *flow) mergeTimes(times []byte) {
	if marks, err := logtime.Decode(times); err == nil && f.stage == growing {
		f.marks = f.marks.Merge(marks)
	}
}

// useTimes sets the marks of the bytes that are sent next.
func (r *reader) useTimes(times []byte) {
	if r.wantsTimes {
		r.marks, _ = logtime.Decode(times) // an unknown, newer format is treated as no times
	}
}

// useLiveTimes copies the time marks of a growing log from its flow. They cover all bytes that were
// stored before the call.
func (r *reader) useLiveTimes(t *term, f *flow) {
	if r.wantsTimes {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.marks = f.marks
	}
}

// needsLeaderForTimes reports whether a read with Stale must go to the leader anyway, because it
// wants times. Only the leader has the time marks of a growing log.
func (r *reader) needsLeaderForTimes() bool {
	if !r.wantsTimes {
		return false
	}
	_, led := r.Leader()
	return led
}
