// Package consoles is the worker's side of the streams between a job's processes and their client. It
// gives executors a Console that outlasts broken connections, and ends a process whose client stays away.
// The leader decides who may attach; what the job's own spec allows is checked here again, because the spec
// is bound to the job's secrets. See docs/design/streams.md.
package consoles

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// maxTickets is how many clients may wait for an answer; further ones ask again.
	maxTickets = 1024
	// answerTimeout is how long a stream may take to find its process.
	answerTimeout = 5 * time.Second
	// maxAnswers is how many streams may try to redeem one ticket.
	maxAnswers = 3
)

// Dial opens the stream that answers a ticket. The stream ends with ctx.
type Dial func(ctx context.Context, ticket string) (console.Stream, error)

// Hub connects clients to the processes of one worker's jobs.
type Hub struct {
	dial      Dial
	log       hclog.Logger
	tickets   chan string
	awayLimit time.Duration

	mu     sync.Mutex
	jobs   map[uint64]*Job // by lease
	opened chan struct{}   // closed and replaced when a job is added

	shutdownNotice string // a line for every terminal that is opened from now on; "": none
}

// NewHub returns a hub that answers nobody until Run is called.
func NewHub(dial Dial, log hclog.Logger) *Hub {
	return &Hub{
		dial: dial, log: log, tickets: make(chan string, maxTickets), awayLimit: console.AwayLimit,
		jobs: map[uint64]*Job{}, opened: make(chan struct{}),
	}
}

// QueueTicket queues the ticket of a client that waits at the leader. It never blocks: if the queue
// is full, it drops the ticket, and the client asks again.
func (h *Hub) QueueTicket(ticket string) {
	select {
	case h.tickets <- ticket:
	default:
	}
}

// Run answers tickets until ctx ends.
func (h *Hub) Run(ctx context.Context) {
	var answers sync.WaitGroup
	defer answers.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case ticket := <-h.tickets:
			answers.Go(func() { h.log.Debug("console stream ended", "why", h.answerTicket(ctx, ticket)) })
		}
	}
}

// answerTicket serves one stream of a client, and returns why it has ended.
func (h *Hub) answerTicket(ctx context.Context, ticket string) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	late := time.AfterFunc(answerTimeout, end)
	defer late.Stop()
	stream, first, err := h.redeemTicket(ctx, ticket)
	if err != nil {
		return err
	}
	if first.Attach == nil {
		return errors.New("the leader has sent no client's request")
	}
	job, err := h.awaitJob(ctx, first.Attach.Lease)
	if err != nil {
		return err
	}
	p, err := job.findProcess(first.Attach)
	if err != nil {
		sendRefusal(stream, err)
		return err
	}
	late.Stop()
	return p.serveClient(stream, end)
}

// redeemTicket opens a stream for a ticket, and returns the stream with its first message. If the
// stream breaks before that message, redeemTicket opens another: a load balancer may have chosen a
// node that is cut off from the leader.
func (h *Hub) redeemTicket(ctx context.Context, ticket string) (console.Stream, *pb.ConsoleMessage, error) {
	for answers := 1; ; answers++ {
		var first *pb.ConsoleMessage
		stream, err := h.dial(ctx, ticket)
		if err == nil {
			first, err = stream.Recv()
		}
		if err == nil || ctx.Err() != nil || answers == maxAnswers {
			return stream, first, err
		}
	}
}

// sendRefusal tells a client why it cannot attach, and waits for it to leave: ending the stream at once could
// drop the message.
func sendRefusal(stream console.Stream, why error) {
	for err := stream.Send(&pb.ConsoleMessage{Refusal: why.Error()}); err == nil; {
		_, err = stream.Recv()
	}
}

// awaitJob waits until the job of a lease is open. A client's request can arrive before the worker
// has received the grant.
func (h *Hub) awaitJob(ctx context.Context, lease uint64) (*Job, error) {
	for {
		h.mu.Lock()
		job := h.jobs[lease]
		opened := h.opened
		h.mu.Unlock()
		if job != nil {
			return job, nil
		}
		select {
		case <-opened:
		case <-ctx.Done():
			return nil, errors.New("no job with a console runs under the client's lease")
		}
	}
}

func (h *Hub) addJob(lease uint64, job *Job) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.jobs[lease] = job
	if h.shutdownNotice != "" {
		job.announceShutdown(h.shutdownNotice)
	}
	close(h.opened)
	h.opened = make(chan struct{})
}

func (h *Hub) removeJob(lease uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.jobs, lease)
}
