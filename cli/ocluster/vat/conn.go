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

	"github.com/weirbuild/weir/cli/ocluster/capnp"
)

// Limits of what a peer can make a connection hold.
const (
	maxAnswers = 100_000   // open calls
	maxExports = 100_000   // objects
	maxWaiting = 64 << 20  // bytes of calls that wait for the answer to another
	maxUnsent  = 128 << 20 // bytes that the peer has not taken

	bootstrapWithin = time.Minute     // of the connection's begin
	sendWithin      = 2 * time.Minute // one write
)

// Conn is a connection. Its tables belong to the goroutine in Run.
type Conn struct {
	socket  net.Conn
	restore func(id string) (Object, error)
	sender  *sender

	messages chan *capnp.Message
	mail     *mailbox

	ctx  context.Context // of all work
	stop context.CancelCauseFunc

	broken  error // why the connection must end
	over    bool  // it has ended
	greeted bool  // something was asked for
	busy    int   // pieces of work that run
	waiting int   // bytes of calls that wait

	answers   map[uint32]*answer
	objects   map[Object]*holder
	exports   map[uint32]*holder
	lastID    uint32
	questions map[uint32]*Question
	imports   map[uint32]*imported
}

// New returns a connection over a socket, which it will close. Restore finds the object that
// a capability's id stands for; it must not block. nil: nothing is served.
func New(socket net.Conn, restore func(id string) (Object, error)) *Conn {
	ctx, stop := context.WithCancelCause(context.Background())
	if restore == nil {
		restore = func(string) (Object, error) { return nil, errors.New("nothing is served here") }
	}
	return &Conn{
		socket: socket, restore: restore, sender: newSender(), messages: make(chan *capnp.Message), mail: newMailbox(), ctx: ctx, stop: stop,
		answers: map[uint32]*answer{}, objects: map[Object]*holder{}, exports: map[uint32]*holder{},
		questions: map[uint32]*Question{}, imports: map[uint32]*imported{},
	}
}

// Context ends with the connection. Its cause says how: ErrLost where the peer hung up.
func (c *Conn) Context() context.Context { return c.ctx }

// Break ends the connection, and tells the peer why.
func (c *Conn) Break(why error) {
	c.mail.put(func() { c.broken = cmp.Or(c.broken, why) })
}

// Run serves the connection until it is lost or ctx ends. When it returns, no work of the
// connection runs, and all objects are released. It returns nil if the peer hung up.
func (c *Conn) Run(ctx context.Context) error {
	var threads sync.WaitGroup
	ended := make(chan error, 2)
	threads.Go(func() { ended <- c.receive() })
	threads.Go(func() { ended <- c.sender.run(c.socket) })
	err := c.loop(ctx, ended)
	if err != nil {
		w, abort := message(tagAbort, 1, 1)
		abort.SetText(0, err.Error())
		_ = c.sender.send(w.Bytes()) // a peer that does not read is not told
	}
	c.stop(cmp.Or(err, ErrLost))
	c.sender.close(c.socket)
	c.end()
	threads.Wait()
	return err
}

// receive reads messages until the socket is closed.
func (c *Conn) receive() error {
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

func (c *Conn) loop(ctx context.Context, ended <-chan error) error {
	greeting := time.NewTimer(bootstrapWithin)
	defer greeting.Stop()
	for c.broken == nil {
		select {
		case m := <-c.messages:
			if err := c.handle(m); err != nil {
				return err
			}
		case <-c.mail.wake:
			c.mail.empty()
		case err := <-ended:
			if err == io.EOF {
				return nil
			}
			return err
		case <-greeting.C:
			if !c.greeted {
				return fmt.Errorf("the peer asked for nothing within %v", bootstrapWithin)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return c.broken
}

// end lets the work end, and releases everything.
func (c *Conn) end() {
	c.over = true
	for _, q := range c.questions {
		q.answer(nil, ErrLost)
	}
	for c.busy > 0 {
		<-c.mail.wake
		c.mail.empty()
	}
	c.mail.close()
	for o := range c.objects {
		o.Released()
	}
}

// send sends a message, or breaks the connection. Once the connection must end, it sends
// nothing: the peer would take the error of an interrupted call for its answer.
func (c *Conn) send(w *capnp.Writer) {
	if c.broken == nil && !c.over {
		c.broken = c.sender.send(w.Bytes())
	}
}

func (c *Conn) handle(m *capnp.Message) error {
	root := m.Root().Struct()
	body := root.Pointer(0).Struct()
	var err error
	switch tag := root.Uint16(0); tag {
	case tagBootstrap:
		err = c.bootstrap(body)
	case tagCall:
		err = c.call(m, body)
	case tagFinish:
		err = c.finish(body)
	case tagRelease:
		err = c.drop(body.Uint32(0), body.Uint32(4))
	case tagReturn:
		err = c.returned(body)
	case tagResolve:
		c.resolved(body)
	case tagAbort:
		err = fmt.Errorf("the peer ended the connection: %w", readException(body))
	case tagDisembargo:
		err = errors.New("no promise was sent, so there is nothing to disembargo")
	case tagUnimplemented:
		err = c.unimplemented(body)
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
