package session

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// A renewal counts from the time it was sent. Acknowledgements from an earlier session, or of
// heartbeats never sent, are ignored.
func TestRenewals(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	var r renewals
	r.startSession(5)
	r.recordAck(helloSeq, 0)
	if r.last != 5 {
		t.Fatalf("a hello that was sent at 5 renews at %v", r.last)
	}
	r.recordSent(1)
	r.recordSent(2)
	first, second := r.pending[1], r.pending[2]
	if first == 0 || second < first {
		t.Fatalf("sent at %v and %v", first, second)
	}
	r.recordAck(7, 0)
	if r.last != 5 {
		t.Errorf("an answer to nothing renews at %v", r.last)
	}
	r.recordAck(1, 0)
	if r.last != first {
		t.Errorf("renewed at %v, the first was sent at %v", r.last, first)
	}
	r.recordAck(2, 0)
	r.recordAck(1, 0)
	if r.last != second || len(r.pending) != 0 {
		t.Errorf("renewed at %v, the second was sent at %v; %d pend", r.last, second, len(r.pending))
	}
	r.recordSent(3)
	r.startSession(6)
	r.recordAck(3, 0)
	if r.last != second {
		t.Errorf("a new session's number 3 was not sent, and renews at %v", r.last)
	}
}
