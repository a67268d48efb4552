// Package consoledial opens the streams with which a worker answers the tickets of consoles.
package consoledial

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/session"
)

// Dialer opens the streams of all consoles on one connection, which lasts as long as the session.
// Through a load balancer, each stream has its own connection instead.
type Dialer struct {
	Pool, Worker string
	Link         func() *session.Link // returns the link of the worker's present session, or nil

	mu        sync.Mutex
	link      *session.Link
	conn      *grpc.ClientConn
	connCtx   context.Context
	closeConn context.CancelFunc
}

// AnswerTicket implements consoles.Dial.
func (d *Dialer) AnswerTicket(ctx context.Context, ticket string) (console.Stream, error) {
	link := d.Link()
	if link == nil {
		return nil, errors.New("the session has ended")
	}
	open := d.openOnSharedConn
	if link.IsBalanced() {
		open = openOnOwnConn
	}
	stream, err := open(ctx, link)
	if err != nil {
		return nil, err
	}
	return stream, stream.Send(&pb.ConsoleMessage{Hello: &pb.ConsoleHello{Pool: d.Pool, Name: d.Worker, Ticket: ticket, Relay: link.Relay}})
}

// openOnOwnConn opens a stream on a new connection, which closes when ctx ends. A shared connection
// could stay with a node that is cut off from the leader, while the session works through another node.
func openOnOwnConn(ctx context.Context, link *session.Link) (console.Stream, error) {
	ctx, conn, err := link.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return pb.NewConsoleServiceClient(conn).Answer(ctx)
}

func (d *Dialer) openOnSharedConn(ctx context.Context, link *session.Link) (console.Stream, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var stream console.Stream
	var err error
	if d.link == link {
		stream, err = d.openStream(ctx)
	}
	if stream == nil && ctx.Err() == nil {
		// The connection belongs to an earlier session or has broken, so dial a new one.
		if err = d.dialLink(link); err == nil {
			stream, err = d.openStream(ctx)
		}
	}
	if stream == nil {
		return nil, errors.Join(err, ctx.Err())
	}
	return stream, nil
}

func (d *Dialer) dialLink(link *session.Link) (err error) {
	if d.closeConn != nil {
		d.closeConn()
	}
	var ctx context.Context
	ctx, d.closeConn = context.WithCancel(context.Background())
	d.link = nil
	if d.connCtx, d.conn, err = link.Dial(ctx); err == nil {
		d.link = link
	}
	return err
}

// openStream opens a stream that ends with ctx, or with the connection.
func (d *Dialer) openStream(ctx context.Context) (console.Stream, error) {
	streamCtx, end := context.WithCancel(d.connCtx)
	context.AfterFunc(ctx, end)
	return pb.NewConsoleServiceClient(d.conn).Answer(streamCtx)
}
