package console

import "time"

const (
	// maxQueueDelay is how long data may queue on a slow link. It also bounds how long Ctrl-C, and
	// the output that follows, wait behind that data.
	maxQueueDelay = time.Second
	// minFlightBytes is the lowest limit on bytes in flight. It lets two full messages pass.
	minFlightBytes = 32 << 10
	// maxFlightBytes is the highest limit on bytes in flight. It is so large that only Window
	// restricts a fast link.
	maxFlightBytes = 2 * Window
	// maxGrowth is the largest factor by which the limit grows in one round trip, because even a
	// slow link may pass a short burst at once.
	maxGrowth = 8
	// probesPerFlight is how many probes are in flight when the link is full.
	probesPerFlight = 4
)

// pacer limits the bytes in flight on one stream to what the network link carries in two round
// trips plus maxQueueDelay. It measures the link with probes. The other side answers a probe as
// soon as it arrives, whether or not the data is read.
type pacer struct {
	limit             int64
	sent, arrived     int64 // total bytes sent, and confirmed by probe answers
	arrivedAt         time.Time
	lastProbe         probe
	unanswered        []probe
	shortestRoundTrip time.Duration
}

// probe records the state of a pacer at the time when it sent a probe.
type probe struct {
	number            uint64
	sent, arrived     int64
	sentAt, arrivedAt time.Time
}

func newPacer() pacer { return pacer{limit: minFlightBytes, arrivedAt: time.Now()} }

// hasRoomAfter reports whether the limit would still allow a frame after sending the given number
// of bytes.
func (p *pacer) hasRoomAfter(bytes int64) bool { return p.sent+bytes-p.arrived < p.limit }

func (p *pacer) isProbeDue() bool { return p.sent-p.lastProbe.sent >= p.limit/probesPerFlight }

// recordMessage counts a message that is about to be sent, and returns the number of its probe, or 0.
func (p *pacer) recordMessage(bytes int64) uint64 {
	p.sent += bytes
	if p.lastProbe.number > 0 && !p.isProbeDue() {
		return 0
	}
	p.lastProbe = probe{number: p.lastProbe.number + 1, sent: p.sent, arrived: p.arrived, sentAt: time.Now(), arrivedAt: p.arrivedAt}
	p.unanswered = append(p.unanswered, p.lastProbe)
	return p.lastProbe.number
}

// acceptAnswer notes that the probes up to this number have arrived.
func (p *pacer) acceptAnswer(number uint64) {
	for len(p.unanswered) > 0 && p.unanswered[0].number <= number {
		answered := p.unanswered[0]
		p.unanswered = p.unanswered[1:]
		p.arrived = answered.sent
		p.arrivedAt = time.Now()
		p.adjustLimit(answered)
	}
}

// adjustLimit updates the limit on bytes in flight from a probe whose answer has just arrived.
func (p *pacer) adjustLimit(answered probe) {
	roundTrip := p.arrivedAt.Sub(answered.sentAt)
	if answered.number == 1 || roundTrip < p.shortestRoundTrip {
		p.shortestRoundTrip = roundTrip
	}
	allowed := 2*p.shortestRoundTrip + maxQueueDelay
	bytes := p.arrived - answered.arrived
	span := p.arrivedAt.Sub(answered.arrivedAt)
	limit := int64(float64(bytes) * min(allowed.Seconds()/span.Seconds(), maxGrowth))
	if roundTrip <= allowed { // The answer was in time, so do not lower the limit: the link may have had room for more.
		limit = max(limit, p.limit)
	}
	p.limit = min(max(limit, minFlightBytes), maxFlightBytes)
}
