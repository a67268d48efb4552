package buildlog

import "time"

// replicaState is what the leader knows of a peer's copy of a log.
//
//	unprobed -> probing -> sending -> sealing -> stored
//
// A new log begins at sending. A gap or a drop leads back to sending, and a new stream to unprobed.
// Only a restart of the flow or a wrong size ends the state stored.
type replicaState uint8

const (
	replicaUnprobed replicaState = iota // the peer may have any part of the log; sent is 0
	replicaProbing                      // the peer was asked how much it has; sent is 0
	replicaSending                      // the peer has the first sent bytes, or they are on their way
	replicaSealing                      // the end marker is sent too, so flow.final is set
	replicaStored                       // the whole log is on the peer's disk
)

// maxReplicaErrors is the number of errors after which a peer is sent no more of a log. The state is
// kept apart from this count, because an end marker that is already on its way may still succeed.
const maxReplicaErrors = 2

// replica is one peer's copy of a flow. Only the methods in this file change its state.
type replica struct {
	to       *replicator
	state    replicaState
	sent     int64
	since    time.Time // when probing or sealing began
	errors   int
	mustDrop bool // the next piece tells the peer to drop its copy
	queued   bool // the flow is in to.queue
}

func (r *replica) isOffsetKnown() bool { return r.state >= replicaSending }
func (r *replica) isEmpty() bool       { return r.isOffsetKnown() && r.sent == 0 }
func (r *replica) hasFailed() bool     { return r.errors >= maxReplicaErrors }

func (r *replica) awaitsAnswer() bool {
	return (r.state == replicaProbing || r.state == replicaSealing) && !r.hasFailed()
}

func (r *replica) becomeProbing() {
	r.state = replicaProbing
	r.since = time.Now()
}

func (r *replica) becomeSealing() {
	r.state = replicaSealing
	r.since = time.Now()
}

// resumeAt records how many bytes the peer has.
func (r *replica) resumeAt(offset int64) {
	if r.state != replicaStored {
		r.state = replicaSending
		r.sent = offset
	}
}

// recordSeal records the peer's answer to the end marker.
func (r *replica) recordSeal(hasAllBytes bool) {
	r.state = replicaSealing
	if hasAllBytes {
		r.state = replicaStored
	}
}

// recordError makes the peer start over, unless it has done so before.
func (r *replica) recordError() {
	r.errors++
	r.mustDrop = true
	if r.state == replicaProbing {
		r.state = replicaUnprobed
	}
}

// recordDrop records that the peer is told to drop its copy.
func (r *replica) recordDrop() {
	r.mustDrop = false
	r.resumeAt(0)
}

// recordNewStream forgets what was on its way, since the peer may have restarted.
func (r *replica) recordNewStream() {
	r.queued = false
	switch {
	case r.isEmpty():
		r.resumeAt(0)
	case r.state != replicaStored:
		r.state = replicaUnprobed
		r.sent = 0
	}
}

// restartCopy makes the peer start over, even if it has failed or has the whole log.
func (r *replica) restartCopy() {
	*r = replica{to: r.to, state: replicaSending, mustDrop: true, errors: min(r.errors, maxReplicaErrors-1), queued: r.queued}
}

// allowNoError makes the peer's next error its last.
func (r *replica) allowNoError() { r.errors = maxReplicaErrors - 1 }
