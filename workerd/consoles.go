package workerd

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/session"
)

// consoleDialer opens the streams of all consoles on one connection, which lasts as long as the session.
// Through a load balancer, each stream has its own connection instead.
type consoleDialer struct {
	worker *Worker

	mu        sync.Mutex
	link      *session.Link
	conn      *grpc.ClientConn
	connCtx   context.Context
	closeConn context.CancelFunc
}

// answerTicket implements consoles.Dial.
func (d *consoleDialer) answerTicket(ctx context.Context, ticket string) (console.Stream, error) {
	link := d.worker.session.Link()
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
	cfg := &d.worker.cfg
	return stream, stream.Send(&pb.ConsoleMessage{Hello: &pb.ConsoleHello{Pool: cfg.Pool, Name: cfg.Name, Ticket: ticket, Relay: link.Relay}})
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

func (d *consoleDialer) openOnSharedConn(ctx context.Context, link *session.Link) (console.Stream, error) {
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

func (d *consoleDialer) dialLink(link *session.Link) (err error) {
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
func (d *consoleDialer) openStream(ctx context.Context) (console.Stream, error) {
	streamCtx, end := context.WithCancel(d.connCtx)
	context.AfterFunc(ctx, end)
	return pb.NewConsoleServiceClient(d.conn).Answer(streamCtx)
}
