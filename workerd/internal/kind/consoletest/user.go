// Package consoletest checks that a kind of job honours consoles and guests, with real shells and terminals.
package consoletest

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// Kind is the kind of job under test.
type Kind struct {
	Executor executor.Executor
	NewTask  func(argv ...string) executor.Task
}

// screen collects output.
type screen struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *screen) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// User simulates a person at the console of one process.
type User struct {
	Console             *executor.Console
	Stdout, Stderr, Log screen

	t       *testing.T
	keys    *io.PipeWriter
	sizes   chan executor.WindowSize
	seen    int // bytes of Stdout that Await has passed
	stop    func()
	ended   chan struct{}
	outcome *pb.Outcome
	err     error
	guests  chan executor.Guest
	stopState
}

// NewUser returns a user with pipes, or with a terminal of 24 rows and 80 columns.
func NewUser(t *testing.T, hasTerminal bool) *User {
	input, keys := io.Pipe()
	u := &User{t: t, keys: keys, sizes: make(chan executor.WindowSize), ended: make(chan struct{}), guests: make(chan executor.Guest)}
	u.Console = &executor.Console{Stdin: input, Stdout: &u.Stdout, Stderr: &u.Stderr}
	u.hurry = make(chan struct{})
	u.Console.Hurry = u.hurry
	u.Console.Signalled = func() { u.wasSignalled.Store(true) }
	if hasTerminal {
		u.Console.Terminal = &executor.Terminal{Term: "vt100", Size: executor.WindowSize{Rows: 24, Columns: 80}, Resized: u.sizes}
	}
	t.Cleanup(u.CloseInput)
	return u
}

func (u *User) end(outcome *pb.Outcome, err error) {
	u.outcome = outcome
	u.err = err
	u.CloseInput()
	close(u.ended)
}

// Start starts a job with the user's console.
func (u *User) Start(e executor.Executor, task executor.Task) *User {
	ctx, cancel := context.WithCancelCause(context.Background())
	task.Console = u.Console
	task.Guests = u.guests
	u.stop = func() { cancel(&executor.CancelledError{Reason: "cancelled", Signal: u.getSignal()}) }
	go func() { u.end(e.Run(ctx, task, &u.Log)) }()
	u.t.Cleanup(func() { cancel(executor.ErrKilled); testenv.Receive(u.t, u.ended) })
	return u
}

// Join starts a second process in another user's job.
func (u *User) Join(job *User, argv ...string) *User {
	hangup := make(chan struct{})
	u.stop = func() { close(hangup) }
	select {
	case job.guests <- executor.Guest{Argv: argv, Console: u.Console, Hangup: hangup, Signal: u.getSignal, Ended: u.end}:
	case <-job.ended:
		u.t.Fatalf("the job has ended: %v, %v; log %q", job.outcome, job.err, &job.Log)
	}
	return u
}

// Type sends input.
func (u *User) Type(text string) {
	u.t.Helper()
	if _, err := io.WriteString(u.keys, text); err != nil {
		u.t.Fatalf("type %.40q: the process has ended: %v, %v; output %q", text, u.outcome, u.err, &u.Stdout)
	}
}

// CloseInput ends the input.
func (u *User) CloseInput() { _ = u.keys.Close() } // closing a pipe never fails

// Await waits until text appears in the output, after the text that the previous Await found.
func (u *User) Await(text string) {
	u.t.Helper()
	at := -1
	defer func() {
		if at < 0 {
			u.t.Logf("output %q, errors %q, log %q", &u.Stdout, &u.Stderr, &u.Log)
		}
	}()
	testenv.WaitUntil(u.t, "the output has "+text, func() bool {
		hasEnded := u.hasEnded()
		at = strings.Index(u.Stdout.String()[u.seen:], text)
		return at >= 0 || hasEnded
	})
	if at < 0 {
		u.t.Fatalf("the process has ended without the output %q: %v, %v", text, u.outcome, u.err)
	}
	u.seen += at + len(text)
}

func (u *User) hasEnded() bool { return syncs.IsClosed(u.ended) }

// Wait returns the outcome of the user's process.
func (u *User) Wait() *pb.Outcome {
	u.t.Helper()
	select {
	case <-u.ended:
	case <-time.After(time.Minute):
		u.t.Fatalf("the process does not end; output %.2000q", &u.Stdout)
	}
	if u.err != nil {
		u.t.Fatalf("%v; errors %q, log %q", u.err, &u.Stderr, &u.Log)
	}
	return u.outcome
}

// WantExit checks the exit code of the user's process.
func (u *User) WantExit(code int32) {
	u.t.Helper()
	if o := u.Wait(); o.GetExitCode() != code || (o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED) != (code == 0) {
		u.t.Fatalf("outcome %v, want exit code %d; output %.2000q, errors %.2000q, log %q", o, code, &u.Stdout, &u.Stderr, &u.Log)
	}
}

func (u *User) wantCancelled() {
	u.t.Helper()
	if o := u.Wait(); o.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
		u.t.Fatalf("outcome %v, want a cancelled one", o)
	}
}
