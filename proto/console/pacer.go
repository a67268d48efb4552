package console

import "time"

const (
	// maxQueueDelay is how long data may wait for a slow line, and Ctrl-C and its effect behind that data.
	maxQueueDelay = time.Second
	// minFlightBytes may always be on their way. It lets two full messages pass.
	minFlightBytes = 32 << 10
	// maxFlightBytes is so large that only the window holds up a fast line.
	maxFlightBytes = 2 * Window
	// maxGrowth limits the growth in one round trip, since even a slow line may pass a short burst at once.
	maxGrowth = 8
	// probesPerFlight is how many probes are on their way when the line is full.
	probesPerFlight = 4
)

// pacer limits the bytes in flight on one stream to what its line carries in two round trips and maxQueueDelay.
// It learns that from probes, which the other side answers when they arrive, whether or not anybody reads the data.
type pacer struct {
	isOff             bool // the other side answers no probes
	limit             int64
	sent, arrived     int64 // bytes
	arrivedAt         time.Time
	lastProbe         probe
	unanswered        []probe
	shortestRoundTrip time.Duration
}

// probe is the state of a pacer when it has sent a probe.
type probe struct {
	number            uint64
	sent, arrived     int64
	sentAt, arrivedAt time.Time
}

func newPacer() pacer { return pacer{limit: minFlightBytes, arrivedAt: time.Now()} }

// hasRoomAfter reports whether a frame may be sent after so many more bytes.
func (p *pacer) hasRoomAfter(bytes int64) bool { return p.isOff || p.sent+bytes-p.arrived < p.limit }

func (p *pacer) isProbeDue() bool {
	return !p.isOff && p.sent-p.lastProbe.sent >= p.limit/probesPerFlight
}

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
		p.arrived, p.arrivedAt = answered.sent, time.Now()
		p.adjustLimit(answered)
	}
}

// adjustLimit learns from a probe whose answer has just arrived.
func (p *pacer) adjustLimit(answered probe) {
	roundTrip := p.arrivedAt.Sub(answered.sentAt)
	if answered.number == 1 || roundTrip < p.shortestRoundTrip {
		p.shortestRoundTrip = roundTrip
	}
	allowed := 2*p.shortestRoundTrip + maxQueueDelay
	bytes, span := p.arrived-answered.arrived, p.arrivedAt.Sub(answered.arrivedAt)
	limit := int64(float64(bytes) * min(allowed.Seconds()/span.Seconds(), maxGrowth))
	if roundTrip <= allowed { // the line may have had room for more
		limit = max(limit, p.limit)
	}
	p.limit = min(max(limit, minFlightBytes), maxFlightBytes)
}
