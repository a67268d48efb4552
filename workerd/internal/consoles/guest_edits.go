package consoles

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// A guest is a second process in a running job. Only the client of the job's main command sends
// edits. So before a guest starts, and before each line of its input, the worker asks that client
// to deliver the files that the user has saved.

const (
	// repeatWarningDelay is the minimum time before a guest is shown the same warning again, since
	// its input lines may be plain data. A shell is warned at every line.
	repeatWarningDelay = time.Minute
	// maxWarningBytes limits the total size of the warnings to one guest, because the worker
	// buffers them until they are read. It is enough for weeks of use.
	maxWarningBytes = 8 << 20
)

// deliveryRequests asks the client of the job's main command to deliver its edits, and tracks the
// answers.
type deliveryRequests struct {
	to      io.Writer
	compare func() (warning string) // see workspaces.Attempt.CompareForGuest

	mu       sync.Mutex
	count    uint64
	answer   *pb.EditsDelivered // the latest answer; may be nil
	answered chan struct{}      // closed and replaced with each answer
}

func (d *deliveryRequests) noteAnswer(answer *pb.EditsDelivered) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.answer = answer
	close(d.answered)
	d.answered = make(chan struct{})
}

// requestDelivery asks the client to deliver its edits, and returns its answer. It
// returns nil if ctx ends first.
func (d *deliveryRequests) requestDelivery(ctx context.Context) *pb.EditsDelivered {
	d.mu.Lock()
	d.count++
	request := d.count
	// the edit stream has ended, and its final answer covers all later requests
	hasEnded := d.answer.GetRequest() >= request
	d.mu.Unlock()
	if !hasEnded {
		// fails only after the job has ended, and then ctx ends too
		_ = layers.SendReceipt(d.to, &pb.EditReceipt{Request: request})
	}
	for {
		d.mu.Lock()
		answer := d.answer
		answered := d.answered
		d.mu.Unlock()
		if answer.GetRequest() >= request {
			return answer
		}
		select {
		case <-answered:
		case <-ctx.Done():
			return nil
		}
	}
}

// editWaiter makes one guest wait for the client's edits, and warns it about edits that have not
// arrived.
type editWaiter struct {
	guest    *process
	requests *deliveryRequests
	isShell  bool

	mu          sync.Mutex
	warnedAt    map[string]time.Time // when each warning of the last answer was last shown
	shownBytes  int
	hasObstacle bool // the last answer has named one
}

func (w *editWaiter) awaitEdits(ctx context.Context) {
	answer := w.requests.requestDelivery(ctx)
	warnings := answer.GetWarnings()
	if difference := w.requests.compare(); difference != "" {
		warnings = append([]string{difference}, warnings...)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasObstacle = answer.GetObstacle() != ""
	warnedAt := map[string]time.Time{}
	for _, line := range warnings {
		warnedAt[line] = w.warnedAt[line]
		isDue := w.isShell || time.Since(warnedAt[line]) > repeatWarningDelay
		if isDue && w.shownBytes < maxWarningBytes {
			const frameBytes = 128
			w.shownBytes += frameBytes + len(line)
			warnedAt[line] = time.Now()
			w.guest.showNotice(line)
		}
	}
	w.warnedAt = warnedAt
}

// awaitEditsBeforeStart waits for the client's edits, and reports whether the guest may start. It
// returns false if the guest's client has left or the job has ended.
func (w *editWaiter) awaitEditsBeforeStart(jobEnded <-chan struct{}) bool {
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		select {
		case <-w.guest.hungUp:
		case <-jobEnded:
		case <-ctx.Done():
		}
	})
	late := time.AfterFunc(console.HeldLineNoticeDelay, func() { w.announceWait("the command", "; Ctrl-C leaves") })
	defer late.Stop()
	w.awaitEdits(ctx)
	return ctx.Err() == nil
}

// holdLines wraps the guest's input, so that each line waits until the edits are delivered. ctx
// must last as long as the guest, which would otherwise mistake the end of ctx for the end of its
// input.
func (w *editWaiter) holdLines(ctx context.Context, input io.Reader) io.Reader {
	gate := &console.LineGate{From: input, Context: ctx, Deliver: w.awaitEdits, HasKeys: w.guest.hasTerminal}
	gate.Announce = func() { w.announceWait("the input", "") }
	if gate.HasKeys {
		gate.Announce = func() { w.announceWait("your line", "; Ctrl-C drops it") }
	}
	if w.isShell {
		gate.FindObstacle = w.findObstacle
		gate.ReportObstacle = w.reportObstacle
	}
	return gate
}

// findObstacle asks the client again if its answer to awaitEdits has named an obstacle.
func (w *editWaiter) findObstacle(ctx context.Context) string {
	w.mu.Lock()
	hasObstacle := w.hasObstacle
	w.mu.Unlock()
	if !hasObstacle {
		return ""
	}
	return w.requests.requestDelivery(ctx).GetObstacle()
}

func (w *editWaiter) reportObstacle(obstacle string) {
	w.guest.showNotice(console.DescribeObstacle(obstacle, w.guest.hasTerminal))
	if !w.guest.hasTerminal {
		w.guest.hangUp("a line could not run")
	}
}

func (w *editWaiter) announceWait(what, wayOut string) {
	w.guest.showNotice(what + " waits for your edits from the job's first terminal, which may be suspended or out of reach" + wayOut)
}
