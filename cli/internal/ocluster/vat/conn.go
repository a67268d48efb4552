package vat

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
)

// Limits on the resources that a peer can hold.
const (
	maxAnswers        = 100_000   // open calls
	maxExports        = 100_000   // objects
	maxPipelinedBytes = 64 << 20  // total size of waiting pipelined calls
	maxUnsent         = 128 << 20 // bytes queued for the peer

	bootstrapTimeout = time.Minute     // from connecting to the first question
	writeTimeout     = 2 * time.Minute // for each write
	// lingerTimeout is the time from an abort until the peer hangs up. OCurrent reads nothing for seconds while it
	// adds thousands of builds. The cluster waits 45 s for a gateway that restarts.
	lingerTimeout = 30 * time.Second
)

var errPeerAborted = errors.New("the peer ended the connection")

// Conn is a Cap'n Proto RPC connection. Only the goroutine in Run may touch its tables.
type Conn struct {
	socket  net.Conn
	restore func(id string) (Object, error)
	sender  *sender

	messages chan *capnp.Message
	mail     *mailbox

	ctx  context.Context // parent of every call's context
	stop context.CancelCauseFunc

	broken         error // why the connection must end
	closed         bool  // the connection has ended
	used           bool  // either side has asked a question
	activeCalls    int   // calls whose work is running
	pipelinedBytes int   // total size of waiting pipelined calls

	answers   map[uint32]*answer
	objects   map[Object]*exportEntry
	exports   map[uint32]*exportEntry
	lastID    uint32
	questions map[uint32]*Question
	imports   map[uint32]*importEntry
}

// New returns a connection that takes ownership of socket. restore returns the object for a
// capability's id, and must not block. If it is nil, no objects are served.
func New(socket net.Conn, restore func(id string) (Object, error)) *Conn {
	ctx, stop := context.WithCancelCause(context.Background())
	if restore == nil {
		restore = func(string) (Object, error) { return nil, errors.New("nothing is served here") }
	}
	return &Conn{
		socket: socket, restore: restore, sender: newSender(), messages: make(chan *capnp.Message), mail: newMailbox(), ctx: ctx, stop: stop,
		answers: map[uint32]*answer{}, objects: map[Object]*exportEntry{}, exports: map[uint32]*exportEntry{},
		questions: map[uint32]*Question{}, imports: map[uint32]*importEntry{},
	}
}

// Context is cancelled when the connection ends. Its cause is ErrLost if the peer hung up.
func (c *Conn) Context() context.Context { return c.ctx }

// Break ends the connection, and tells the peer why.
func (c *Conn) Break(why error) {
	c.mail.put(func() { c.broken = cmp.Or(c.broken, why) })
}

// Run serves the connection until it is lost or ctx ends. When it returns, all calls have ended and
// all objects are released. It returns nil if the peer hung up.
//
// After an abort, the socket stays open until the peer hangs up, for at most lingerTimeout. The peer may
// write before it has read the abort, and if that write fails, capnp-rpc loses the connection's state.
func (c *Conn) Run(ctx context.Context) error {
	var threads sync.WaitGroup
	ended := make(chan error, 2)
	drained := make(chan struct{})
	threads.Go(func() {
		defer close(drained)
		ended <- c.receiveMessages()
		// Discard bytes, not messages: the peer may have sent a broken one.
		_, _ = io.Copy(io.Discard, c.socket) // ends when the peer hangs up, or at the read deadline
	})
	threads.Go(func() {
		defer c.socket.Close()
		ended <- c.sender.run(c.socket)
		<-drained
	})
	err := c.runEventLoop(ctx, ended)
	readUntil := time.Now()
	if err != nil && !errors.Is(err, errPeerAborted) {
		w, abort := newMessage(tagAbort, 1, 1)
		abort.SetText(0, err.Error())
		_ = c.sender.send(w.Bytes()) // best effort: the peer may not be reading
		readUntil = readUntil.Add(lingerTimeout)
	}
	_ = c.socket.SetReadDeadline(readUntil) // fails only if the socket is already closed
	c.stop(cmp.Or(err, ErrLost))
	c.sender.close(c.socket)
	c.shutDown()
	threads.Wait()
	return err
}

// receiveMessages reads messages until a read fails or the connection ends.
func (c *Conn) receiveMessages() error {
	r := bufio.NewReaderSize(c.socket, 64<<10)
	for {
		m, err := capnp.Read(r)
		if err != nil {
			return err
		}
		select {
		case c.messages <- m:
		case <-c.ctx.Done():
			return nil
		}
	}
}

func (c *Conn) runEventLoop(ctx context.Context, ended <-chan error) error {
	greeting := time.After(bootstrapTimeout)
	for c.broken == nil {
		select {
		case m := <-c.messages:
			if err := c.handleMessage(m); err != nil {
				return err
			}
		case <-c.mail.wake:
			c.mail.runPending()
		case err := <-ended:
			if err == io.EOF {
				return nil
			}
			return err
		case <-greeting:
			if !c.used {
				return fmt.Errorf("the peer asked for nothing within %v", bootstrapTimeout)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return c.broken
}

// shutDown fails open questions, waits for running calls and releases all objects.
func (c *Conn) shutDown() {
	c.closed = true
	for _, q := range c.questions {
		q.setResult(nil, ErrLost)
	}
	for c.activeCalls > 0 {
		<-c.mail.wake
		c.mail.runPending()
	}
	c.mail.close()
	for o := range c.objects {
		o.Released()
	}
}

// send queues a message, and breaks the connection if that fails. A broken connection sends nothing,
// because the peer would mistake the error of an interrupted call for its result.
func (c *Conn) send(w *capnp.Writer) {
	if c.broken == nil && !c.closed {
		c.broken = c.sender.send(w.Bytes())
	}
}

func (c *Conn) handleMessage(m *capnp.Message) error {
	root := m.Root().Struct()
	body := root.Pointer(0).Struct()
	var err error
	switch tag := root.Uint16(0); tag {
	case tagBootstrap:
		err = c.handleBootstrap(body)
	case tagCall:
		err = c.handleCall(m, body)
	case tagFinish:
		err = c.handleFinish(body)
	case tagRelease:
		err = c.releaseExport(body.Uint32(0), body.Uint32(4))
	case tagReturn:
		err = c.handleReturn(body)
	case tagResolve:
		c.handleResolve(body)
	case tagAbort:
		err = fmt.Errorf("%w: %w", errPeerAborted, readException(body))
	case tagDisembargo:
		err = errors.New("no promise was sent, so there is nothing to disembargo")
	case tagUnimplemented:
		err = c.handleUnimplemented(body)
	default:
		w, b := capnp.NewWriter(1, 1)
		b.SetUint16(0, tagUnimplemented)
		b.Copy(0, m.Root())
		c.send(w)
	}
	if m.Err() != nil {
		return m.Err()
	}
	return err
}
