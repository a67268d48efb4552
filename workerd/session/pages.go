package session

import (
	"context"

	"github.com/weirbuild/weir/proto/pb"
)

// maxPages is how many requests for metrics pages may be queued. Further requests are refused at
// once.
const maxPages = 16

// pageServer answers the leader's requests for metrics pages. It handles one request at a time in
// its own goroutine, so that they do not delay other messages.
type pageServer struct {
	session  *Session
	requests chan *pb.PageRequest
}

func newPageServer(s *Session) *pageServer {
	return &pageServer{session: s, requests: make(chan *pb.PageRequest, maxPages)}
}

// enqueueRequest queues a request. It never waits.
func (p *pageServer) enqueueRequest(r *pb.PageRequest) {
	select {
	case p.requests <- r:
	default:
		p.sendPage(&pb.Page{Nonce: r.Nonce, Error: "too many requests for metrics at the same time"})
	}
}

func (p *pageServer) sendPage(page *pb.Page) {
	out := p.session.out
	out.put(func() { out.pages = append(out.pages, page) })
}

// run answers queued requests for metrics pages until ctx ends.
func (p *pageServer) run(ctx context.Context) {
	for {
		select {
		case r := <-p.requests:
			page := &pb.Page{Nonce: r.Nonce}
			if p.session.cfg.Page == nil {
				page.Error = "this worker serves no metrics"
			} else if text, err := p.session.cfg.Page(ctx, r.Name); err != nil {
				page.Error = err.Error()
			} else {
				page.Gzip = text
			}
			p.sendPage(page)
		case <-ctx.Done():
			return
		}
	}
}
