package fsm

import (
	"slices"
	"testing"
)

// A client's jobs are listed newest first, starting at any id.
func TestClientJobsListNewestFirst(t *testing.T) {
	s := New()
	for id := JobID(1); id <= 200; id += 3 {
		s.addClientJob("ci", id)
	}
	c := s.Clone()
	for id := JobID(1); id <= 100; id += 3 {
		s.dropClientJob("ci", id)
	}
	if got := slices.Collect(s.jobsOf("ci", 110)); !slices.Equal(got, []JobID{109, 106, 103}) {
		t.Errorf("got %v", got)
	}
	if got := slices.Collect(c.jobsOf("ci", 7)); !slices.Equal(got, []JobID{7, 4, 1}) {
		t.Errorf("the copy has %v", got)
	}
	for id := JobID(1); id <= 200; id++ {
		s.dropClientJob("ci", id)
	}
	if s.byClient.len() != 0 || len(slices.Collect(c.jobsOf("ci", 1000))) != 67 {
		t.Error("a client without jobs is still there, or the copy has changed")
	}
}
