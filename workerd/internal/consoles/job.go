package consoles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// maxGuests is how many second processes a job may have at a time.
const maxGuests = 16

// reattachLimit is how long a job's second or later attempt waits for its client to attach.
const reattachLimit = 15 * time.Second

// Job holds the consoles of one attempt.
type Job struct {
	hub     *Hub
	lease   uint64
	spec    *pb.JobSpec
	kill    <-chan struct{}
	command *process // nil: the job's command has no console
	offers  chan executor.Guest
	ended   chan struct{} // closed when the executor has returned
	serving sync.WaitGroup

	edits      *process // the console for live edits; nil if the job takes none
	requests   *deliveryRequests
	closeEdits func()

	mu        sync.Mutex
	commandID string              // id of the client that has attached to the command
	guests    map[string]*process // by id
	lostIDs   map[string]bool     // ids of ended guests whose clients may not know that they ran; they must not run again

	deadline       time.Time   // when the time limit is reached; zero if there is none
	warning        *time.Timer // fires the warning about the time limit; may be nil
	shutdownNotice string
}

// Open gives a task the console and the guests that its spec asks for. cancel must stop the attempt as a
// cancellation does. The caller must call Close on the result, which may be nil.
func (h *Hub) Open(t *executor.Task, cancel func(*executor.CancelledError)) *Job {
	if !t.Spec.GetStreams() && !t.Spec.GetAllowShell() {
		return nil
	}
	j := &Job{
		hub: h, lease: t.Lease, spec: t.Spec, kill: t.Kill, offers: make(chan executor.Guest), ended: make(chan struct{}),
		guests: map[string]*process{}, lostIDs: map[string]bool{},
	}
	if t.Spec.Streams {
		j.command = newProcess(h.awayLimit, t.Spec.Terminal != nil, cancel)
		t.Console = j.command.newConsole(t.Spec.Terminal)
		if t.Spec.GetWorkspace().GetRules() != nil {
			t.Console.Workspace = j.command.reportWorkspace
		}
		if t.Spec.JoinsErrors {
			t.Console.Stderr = nil
		}
		if t.Attempt > 1 {
			// Wait only briefly: the client is either ready to attach, or left during an earlier
			// attempt.
			j.command.away.Reset(min(h.awayLimit, reattachLimit))
		}
		switch {
		case jobkind.TakesInput(t.Spec):
		case jobkind.IsWorkspaceStep(t.Spec):
			t.Console.Stdin = endOnly{t.Console.Stdin}
		default:
			t.Console.Stdin = nil
		}
	}
	if jobkind.TakesGuests(t.Spec) {
		t.Guests = j.offers
	}
	j.announceTimeLimit(t.TimeLimit)
	if jobkind.TakesEdits(t.Spec) {
		j.serveEdits(t)
	}
	h.addJob(t.Lease, j)
	return j
}

// endOnly is the input of a step with secrets. It has no bytes, and ends when the client's input does. So the command never
// mistakes an input that is late for an empty one.
type endOnly struct{ from io.Reader }

func (e endOnly) Read([]byte) (int, error) {
	_, err := io.Copy(io.Discard, e.from)
	return 0, cmp.Or(err, io.EOF)
}

// Close is called when the executor has returned. It waits until the clients have all output, or have
// had their time to fetch it. ctx is the attempt's context: once that ends, they have only stopGrace.
func (j *Job) Close(ctx context.Context) {
	if j == nil {
		return
	}
	j.mu.Lock()
	close(j.ended)
	if j.warning != nil {
		j.warning.Stop()
	}
	for _, guest := range j.guests {
		guest.beginStop() // a guest's client must not hold up the job's result for long
	}
	j.mu.Unlock()
	if j.command != nil {
		defer context.AfterFunc(ctx, j.command.beginStop)() // the executor reports a stop only while it runs
		j.command.deliverEnd(nil, j.kill)
	}
	if j.edits != nil {
		j.closeEdits()
	}
	j.serving.Wait()
	j.hub.removeJob(j.lease)
}

// findProcess returns the process that a client asks for, and starts it if it is a new guest.
func (j *Job) findProcess(r *pb.AttachRequest) (*process, error) {
	if err := jobkind.CheckAttach(j.spec, r); err != nil {
		return nil, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if r.Edits {
		return j.findEdits(r)
	}
	if r.Guest == nil {
		if j.commandID == "" && !r.Resume {
			j.commandID = r.Id
		}
		if j.commandID != r.Id {
			return nil, errors.New("another program is attached to the job's command")
		}
		return j.command, nil
	}
	switch guest := j.guests[r.Id]; {
	case guest != nil:
		return guest, nil
	case r.Resume || j.lostIDs[r.Id]:
		return nil, errors.New("the process has ended while its client was away")
	case isClosed(j.ended):
		return nil, errors.New("the job has ended")
	case len(j.guests) >= maxGuests:
		return nil, fmt.Errorf("the job has %d further processes already, which is the limit: end one of them", maxGuests)
	}
	guest := newProcess(j.hub.awayLimit, r.Guest.Terminal != nil, func(*executor.CancelledError) {})
	j.greetGuest(guest)
	j.guests[r.Id] = guest
	j.serving.Go(func() {
		isDelivered := guest.deliverEnd(j.runGuest(guest, r.Guest), j.kill)
		j.mu.Lock()
		defer j.mu.Unlock()
		delete(j.guests, r.Id)
		if !isDelivered {
			j.lostIDs[r.Id] = true
		}
	})
	return guest, nil
}

// runGuest hands a guest to the executor, which takes it once the job's command runs, and waits for its end.
func (j *Job) runGuest(p *process, spec *pb.GuestProcess) *pb.Outcome {
	result := make(chan *pb.Outcome, 1)
	guest := executor.Guest{
		Argv:    spec.Argv,
		Ports:   spec.ForwardedPorts,
		Console: p.newConsole(spec.Terminal),
		Hangup:  p.hungUp,
		Signal:  p.getSignal,
		Ended: func(o *pb.Outcome, err error) {
			if err != nil {
				o = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Message: err.Error()}
			}
			result <- o
		},
	}
	offers := j.offers
	if j.edits != nil && j.spec.Workspace.FollowsEdits && len(spec.ForwardedPorts) == 0 {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		waiter := &editWaiter{guest: p, requests: j.requests, isShell: len(spec.Argv) == 0}
		guest.Console.Stdin = waiter.holdLines(ctx, guest.Console.Stdin)
		if !waiter.awaitEditsBeforeStart(j.ended) {
			offers = nil
		}
	}
	select {
	case offers <- guest:
		return <-result
	case <-p.hungUp:
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: "its client has left"}
	case <-j.ended:
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: "the job has ended"}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
