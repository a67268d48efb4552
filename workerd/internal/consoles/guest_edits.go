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

// Only the client of a job's command sends edits. So before a guest starts, and before each of its lines, the worker
// asks that client to deliver what is saved.

const (
	// repeatWarningDelay is how long a guest is not shown the same warning again, unless it is a shell: its lines may be mere data.
	repeatWarningDelay = time.Minute
	// maxWarningBytes limits all warnings to one guest, which the worker keeps until they are read. It lasts for weeks.
	maxWarningBytes = 8 << 20
)

// deliveryRequests are a job's requests to that client.
type deliveryRequests struct {
	to      io.Writer
	compare func() (warning string) // see jobfiles.Attempt.CompareForGuest

	mu       sync.Mutex
	count    uint64
	answer   *pb.EditsDelivered // the latest; may be nil
	answered chan struct{}      // closed and replaced with each answer
}

func (d *deliveryRequests) noteAnswer(answer *pb.EditsDelivered) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.answer = answer
	close(d.answered)
	d.answered = make(chan struct{})
}

// requestDelivery returns the client's warnings once it has answered, or none when ctx ends.
func (d *deliveryRequests) requestDelivery(ctx context.Context) []string {
	d.mu.Lock()
	d.count++
	request := d.count
	hasEnded := d.answer.GetRequest() >= request // the stream, whose last answer stands for all
	d.mu.Unlock()
	if !hasEnded {
		_ = layers.SendReceipt(d.to, &pb.EditReceipt{Request: request}) // it fails only after the job, and then ctx ends
	}
	for {
		d.mu.Lock()
		answer, answered := d.answer, d.answered
		d.mu.Unlock()
		if answer.GetRequest() >= request {
			return answer.Warnings
		}
		select {
		case <-answered:
		case <-ctx.Done():
			return nil
		}
	}
}

// editWaiter makes one guest wait for edits, and tells it of those that have not arrived.
type editWaiter struct {
	guest    *process
	requests *deliveryRequests
	isShell  bool

	mu         sync.Mutex
	warnedAt   map[string]time.Time // by the warnings of the last answer
	shownBytes int
}

func (w *editWaiter) awaitEdits(ctx context.Context) {
	warnings := w.requests.requestDelivery(ctx)
	if difference := w.requests.compare(); difference != "" {
		warnings = append([]string{difference}, warnings...)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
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

// awaitEditsBeforeStart reports whether the guest may start. Otherwise its client has left, or the job has ended.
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

// holdLines returns the guest's input, whose lines wait for edits. ctx must last as long as the guest, which could
// otherwise take the end of ctx for that of its input.
func (w *editWaiter) holdLines(ctx context.Context, input io.Reader) io.Reader {
	gate := &console.LineGate{From: input, Context: ctx, Deliver: w.awaitEdits, HasKeys: w.guest.hasTerminal}
	gate.Announce = func() { w.announceWait("the input", "") }
	if gate.HasKeys {
		gate.Announce = func() { w.announceWait("your line", "; Ctrl-C drops it") }
	}
	return gate
}

func (w *editWaiter) announceWait(what, wayOut string) {
	w.guest.showNotice(what + " waits for your edits from the job's first terminal, which may be suspended or out of reach" + wayOut)
}
