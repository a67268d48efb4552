package consoles

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

type pipeStream struct {
	ctx     context.Context
	in, out chan *pb.ConsoleMessage
}

func (s pipeStream) Send(m *pb.ConsoleMessage) error { s.out <- m; return s.ctx.Err() }

func (s pipeStream) Recv() (*pb.ConsoleMessage, error) {
	select {
	case m := <-s.in:
		return m, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// fixture is an open job. The test acts as both its executor and the leader.
type fixture struct {
	t         *testing.T
	hub       *Hub
	closeJob  func()
	stop      func() // ends the attempt's context
	task      executor.Task
	cancelled chan string
	streams   chan pipeStream
}

func openJob(t *testing.T, spec *pb.JobSpec) *fixture {
	manager, err := jobfiles.Open(jobfiles.Config{Dir: t.TempDir()})
	testenv.Must(t, err)
	files, err := manager.Begin(transfer.Grant{})
	testenv.Must(t, err)
	f := &fixture{
		t:         t,
		task:      executor.Task{Lease: 7, Spec: spec, Files: files},
		cancelled: make(chan string, 9),
		streams:   make(chan pipeStream, 1),
	}
	f.hub = NewHub(func(ctx context.Context, _ string) (console.Stream, error) {
		s := <-f.streams
		var end func()
		s.ctx, end = context.WithCancel(s.ctx)
		context.AfterFunc(ctx, end)
		return s, nil
	}, hclog.NewNullLogger())
	go f.hub.Run(t.Context())
	job := f.hub.Open(&f.task, func(why *executor.CancelledError) { f.cancelled <- why.Reason })
	attempt, stop := context.WithCancel(t.Context())
	f.stop = stop
	f.closeJob = sync.OnceFunc(func() { job.Close(attempt) })
	t.Cleanup(f.closeJob)
	return f
}

// attach connects a client until drop is called. It returns the worker's refusal, if there is one.
func (f *fixture) attach(client *console.Endpoint, r *pb.AttachRequest) (drop func(), refusal string) {
	ctx, drop := context.WithCancel(f.t.Context())
	up, down := make(chan *pb.ConsoleMessage, 99), make(chan *pb.ConsoleMessage, 99)
	r.Lease = f.task.Lease
	up <- &pb.ConsoleMessage{Attach: r}
	f.streams <- pipeStream{ctx, up, down}
	f.hub.QueueTicket("ticket")
	refusals := make(chan string, 99)
	go client.Exchange(pipeStream{ctx, down, up}, drop, func(m *pb.ConsoleMessage) error { refusals <- m.Refusal; return nil })
	refusal = <-refusals
	synctest.Wait()
	return drop, refusal
}

// A load balancer may give the worker's answer to a node that is cut off from the leader.
func TestTicketIsAnsweredAgainIfTheStreamBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := openJob(t, &pb.JobSpec{Streams: true})
		broken, breakStream := context.WithCancel(t.Context())
		breakStream()
		f.streams <- pipeStream{ctx: broken}
		f.hub.QueueTicket("ticket")
		up, down := make(chan *pb.ConsoleMessage, 1), make(chan *pb.ConsoleMessage, 99)
		up <- &pb.ConsoleMessage{Attach: &pb.AttachRequest{Id: "a", Lease: f.task.Lease}}
		f.streams <- pipeStream{t.Context(), up, down}
		synctest.Wait()
		if len(down) == 0 {
			t.Error("the client has got no answer")
		}
	})
}

func TestProcessOutlastsTwoMinutesWithoutItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, client := openJob(t, &pb.JobSpec{Streams: true}), console.New()
		drop, _ := f.attach(client, &pb.AttachRequest{Id: "a"})
		time.Sleep(time.Hour) // an idle client is not away
		for range 3 {
			drop()
			time.Sleep(2 * time.Minute)
			drop, _ = f.attach(client, &pb.AttachRequest{Id: "a", Resume: true})
		}
		if len(f.cancelled) > 0 {
			t.Fatalf("cancelled: %s", <-f.cancelled)
		}
		drop()
		left := time.Now()
		_, _ = f.task.Console.Stdout.Write(make([]byte, 2*console.Window)) // it must not block for ever
		if why, took := <-f.cancelled, time.Since(left); took != console.AwayLimit+stopGrace || !strings.Contains(why, "away") {
			t.Errorf("after %v: %s", took, why)
		}
	})
}

// A client cancels, without attaching, a job that cannot share a workspace. The executor may have returned by then.
func TestCancellationEndsTheWaitForAnAbsentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := openJob(t, &pb.JobSpec{Streams: true})
		ended := time.Now()
		time.AfterFunc(time.Minute, f.stop)
		f.closeJob()
		if took, want := time.Since(ended), time.Minute+stopGrace; took != want {
			t.Errorf("the job has kept its slot for %v, want %v", took, want)
		}
	})
}

func TestCommandWaitsForLeaveToStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, client := openJob(t, &pb.JobSpec{Streams: true}), console.New()
		started := make(chan struct{})
		go func() { f.task.Console.Started("/src"); close(started) }()
		f.attach(client, &pb.AttachRequest{Id: "a"})
		if frame, _ := client.NextFrame(); frame.GetReady() != "/src" || isClosed(started) {
			t.Fatalf("the first frame is %v; started: %v", frame, isClosed(started))
		}
		if _, refusal := f.attach(console.New(), &pb.AttachRequest{Id: "b"}); !strings.Contains(refusal, "another program") {
			t.Errorf("a second client: %q", refusal)
		}
		client.SetControl(func(c *console.Control) { c.Start = true })
		<-started
	})
}

// The worker itself withholds input from a job with secrets, unless the job allows a shell. It does
// not rely on the nodes' check.
func TestWorkerKeepsInputFromJobsWithSecrets(t *testing.T) {
	for _, allowsShell := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := openJob(t, &pb.JobSpec{Streams: true, Sealed: &pb.SealedSecrets{}, AllowShell: allowsShell})
			_, refusal := f.attach(console.New(), &pb.AttachRequest{Id: "a", Guest: &pb.GuestProcess{}})
			if hasInput := f.task.Console.Stdin != nil; hasInput != allowsShell || (refusal == "") != allowsShell {
				t.Errorf("with allow_shell %v: input %v, refusal of a guest %q", allowsShell, hasInput, refusal)
			}
		})
	}
}

func TestWorkerKeepsEditsFromJobsWithSecrets(t *testing.T) {
	for _, allowsShell := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := openJob(t, &pb.JobSpec{Streams: true, Sealed: &pb.SealedSecrets{}, AllowShell: allowsShell, Workspace: &pb.Workspace{FollowsEdits: true}})
			f.attach(console.New(), &pb.AttachRequest{Id: "a"})
			if _, refusal := f.attach(console.New(), &pb.AttachRequest{Id: "a", Resume: true, Edits: true}); (refusal == "") != allowsShell {
				t.Errorf("with allow_shell %v: refusal %q", allowsShell, refusal)
			}
			if _, refusal := f.attach(console.New(), &pb.AttachRequest{Id: "b", Resume: true, Edits: true}); refusal == "" {
				t.Error("another program than the command's client may send edits")
			}
		})
	}
}

func TestGuestNeverRunsTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, request := openJob(t, &pb.JobSpec{AllowShell: true}), &pb.AttachRequest{Id: "a", Guest: &pb.GuestProcess{}}
		drop, _ := f.attach(console.New(), request)
		guest := <-f.task.Guests
		drop()
		<-guest.Hangup
		guest.Ended(nil, io.ErrUnexpectedEOF)
		time.Sleep(time.Minute)
		if _, refusal := f.attach(console.New(), request); !strings.Contains(refusal, "has ended") {
			t.Errorf("the same request again: %q", refusal)
		}
		if _, refusal := f.attach(console.New(), &pb.AttachRequest{Id: "b", Resume: true, Guest: &pb.GuestProcess{}}); refusal == "" {
			t.Error("a guest has started by resuming, which the audit does not see")
		}
	})
}

func TestSuspendedProcessWaitsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, client := openJob(t, &pb.JobSpec{Streams: true, Terminal: &pb.Terminal{}}), console.New()
		resumes := make(chan struct{}, 9)
		suspend := func() { f.task.Console.Terminal.Suspended(func() { resumes <- struct{}{} }) }
		drop, _ := f.attach(client, &pb.AttachRequest{Id: "a"})
		suspend()
		suspend() // the client has not yet answered the first suspension
		drop()
		time.Sleep(console.SuspendedLimit - time.Second)
		client.SetControl(func(c *console.Control) { c.Resumed++ })
		drop, _ = f.attach(client, &pb.AttachRequest{Id: "a", Resume: true})
		suspend()
		drop()
		// reattaching repeats the client's old answer
		drop, _ = f.attach(client, &pb.AttachRequest{Id: "a", Resume: true})
		if len(resumes) != 1 || len(f.cancelled) > 0 {
			t.Fatalf("continued %d times and cancelled %d times, want 1 and 0", len(resumes), len(f.cancelled))
		}
		drop()
		left := time.Now()
		<-f.cancelled
		if time.Since(left) != console.SuspendedLimit {
			t.Errorf("cancelled after %v", time.Since(left))
		}
	})
}
