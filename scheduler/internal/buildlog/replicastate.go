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

func (c *replica) isOffsetKnown() bool { return c.state >= replicaSending }
func (c *replica) isEmpty() bool       { return c.isOffsetKnown() && c.sent == 0 }
func (c *replica) hasFailed() bool     { return c.errors >= maxReplicaErrors }

func (c *replica) awaitsAnswer() bool {
	return (c.state == replicaProbing || c.state == replicaSealing) && !c.hasFailed()
}

func (c *replica) becomeProbing() {
	c.state = replicaProbing
	c.since = time.Now()
}

func (c *replica) becomeSealing() {
	c.state = replicaSealing
	c.since = time.Now()
}

// resumeAt records how many bytes the peer has.
func (c *replica) resumeAt(offset int64) {
	if c.state != replicaStored {
		c.state = replicaSending
		c.sent = offset
	}
}

// recordSeal records the peer's answer to the end marker.
func (c *replica) recordSeal(hasAllBytes bool) {
	c.state = replicaSealing
	if hasAllBytes {
		c.state = replicaStored
	}
}

// recordError makes the peer start over, unless it has done so before.
func (c *replica) recordError() {
	c.errors++
	c.mustDrop = true
	if c.state == replicaProbing {
		c.state = replicaUnprobed
	}
}

// recordDrop records that the peer is told to drop its copy.
func (c *replica) recordDrop() {
	c.mustDrop = false
	c.resumeAt(0)
}

// recordNewStream forgets what was on its way, since the peer may have restarted.
func (c *replica) recordNewStream() {
	c.queued = false
	switch {
	case c.isEmpty():
		c.resumeAt(0)
	case c.state != replicaStored:
		c.state = replicaUnprobed
		c.sent = 0
	}
}

// restartCopy makes the peer start over, even if it has failed or has the whole log.
func (c *replica) restartCopy() {
	*c = replica{to: c.to, state: replicaSending, mustDrop: true, errors: min(c.errors, maxReplicaErrors-1), queued: c.queued}
}

// allowNoError makes the peer's next error its last.
func (c *replica) allowNoError() { c.errors = maxReplicaErrors - 1 }
