package api

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// consoleService joins a client's stream to that of the worker which runs the client's job.
type consoleService struct {
	pb.UnimplementedConsoleServiceServer
	*common

	tickets consoleTickets
}

// answerTimeout is how long a client's console stream waits for the worker to open its side.
const answerTimeout = 4 * time.Second

var errConsoleBroken = fmt.Errorf("the other side of the console has gone: %w", leader.ErrInterrupted)

// consoleStream is a client's or a worker's stream.
type consoleStream interface {
	console.Stream
	grpc.ServerStream
}

// waitingClient is a client whose worker has not answered yet.
type waitingClient struct {
	pool, worker string
	stream       consoleStream
	answer       chan consoleStream // receives the worker's stream; has a buffer of 1
}

// consoleTickets holds the waiting clients. A ticket is a secret that only the worker's session learns.
type consoleTickets struct {
	mu      sync.Mutex
	waiting map[string]*waitingClient
}

func (t *consoleTickets) addClient(c *waitingClient) (ticket string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting = map[string]*waitingClient{}
	}
	ticket = rand.Text()
	t.waiting[ticket] = c
	return ticket
}

// removeClient forgets a waiting client. If the worker's stream arrived after the client stopped
// waiting, it ends that stream.
func (t *consoleTickets) removeClient(ticket string, c *waitingClient) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waiting, ticket)
	select {
	case worker := <-c.answer:
		auth.End(worker.Context(), errConsoleBroken)
	default:
	}
}

// redeemTicket passes a worker's stream to the client that waits under the ticket in hello. It
// returns the client's stream, or nil if no such client is waiting.
func (t *consoleTickets) redeemTicket(hello *pb.ConsoleHello, worker consoleStream) consoleStream {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.waiting[hello.Ticket]
	if c == nil || c.pool != hello.Pool || c.worker != hello.Name {
		return nil
	}
	delete(t.waiting, hello.Ticket)
	c.answer <- worker
	return c.stream
}

// Attach passes a client's messages to the worker of its job. Answer passes the worker's back.
func (s *consoleService) Attach(stream pb.ConsoleService_AttachServer) error {
	ctx := stream.Context()
	first, err := awaitHello(ctx, stream.Recv)
	if err != nil {
		return err
	}
	job, err := s.admitAttach(ctx, first.Attach)
	if err != nil {
		return err
	}
	worker, session, err := s.awaitWorker(ctx, &waitingClient{
		pool:   job.Pool,
		worker: job.Last().Worker,
		stream: stream,
		answer: make(chan consoleStream, 1),
	})
	if err != nil {
		return err
	}
	defer auth.End(worker.Context(), errConsoleBroken)
	defer context.AfterFunc(session, func() { auth.End(ctx, errConsoleBroken) })()
	if worker.Send(first) == nil {
		passMessages(stream, worker)
	}
	if s.Guard.HasLostAccess(ctx) {
		_ = worker.Send(&pb.ConsoleMessage{HangUp: true}) // if this fails, the worker gives up on the client later
	}
	return errConsoleBroken
}

// awaitWorker returns the worker's stream for a client, and a context that ends with the worker's session.
func (s *consoleService) awaitWorker(ctx context.Context, c *waitingClient) (worker consoleStream, session context.Context, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	ticket := s.tickets.addClient(c)
	defer s.tickets.removeClient(ticket, c)
	if session, err = s.Leader.RequestConsole(ctx, c.pool, c.worker, ticket); err != nil {
		return nil, nil, err
	}
	select {
	case worker = <-c.answer:
		return worker, session, nil
	case <-session.Done():
	case <-ctx.Done():
	}
	return nil, nil, fmt.Errorf("worker %s has not answered: %w", c.worker, leader.ErrInterrupted)
}

// Answer is the worker's side of a console. It is routed like the worker's logs, but never redirected: the
// ticket is of no use to another leader.
func (s *consoleService) Answer(stream pb.ConsoleService_AnswerServer) error {
	ctx := stream.Context()
	first, err := awaitHello(ctx, stream.Recv)
	if err != nil {
		return err
	}
	hello := first.Hello
	if hello == nil {
		return invalidError("a worker's first message must be a hello")
	}
	if err := checkWorkerPool(ctx, hello.Pool, hello.Name); err != nil {
		return err
	}
	switch r := s.routeWorker(ctx, true); {
	case r.relay != nil:
		return s.relayToLeader(stream, *r.relay, pb.ConsoleService_Answer_FullMethodName, first)
	case !r.here:
		return errConsoleBroken
	}
	if _, err := s.confirmWorker(ctx, pb.ConsoleService_Answer_FullMethodName, hello.Pool, hello.Name); err != nil {
		return err
	}
	if client := s.tickets.redeemTicket(hello, stream); client != nil {
		passMessages(stream, client)
		auth.End(client.Context(), errConsoleBroken)
		<-ctx.Done() // Attach may send one last message, and then ends this stream
	}
	return errConsoleBroken
}

// passMessages copies messages until either stream breaks.
func passMessages(from, to consoleStream) {
	for {
		m := new(encodedMessage)
		if from.RecvMsg(m) != nil || to.SendMsg(m) != nil {
			return
		}
	}
}
