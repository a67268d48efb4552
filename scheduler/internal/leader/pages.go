package leader

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	pageTimeout     = 8 * time.Second // for a worker's answer; Prometheus waits 10 s
	maxPendingPages = 16              // unanswered requests per worker
	maxPageBytes    = 1 << 20         // gzipped
)

// pageRequests tracks the unanswered requests for a worker's metrics.
type pageRequests struct {
	mu      sync.Mutex
	nonce   uint64
	waiting map[uint64]chan *pb.Page
}

func (p *pageRequests) startRequest() (nonce uint64, answer <-chan *pb.Page, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting) >= maxPendingPages {
		return 0, nil, false
	}
	if p.waiting == nil {
		p.waiting = map[uint64]chan *pb.Page{}
	}
	p.nonce++
	c := make(chan *pb.Page, 1)
	p.waiting[p.nonce] = c
	return p.nonce, c, true
}

func (p *pageRequests) cancelRequest(nonce uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.waiting, nonce)
}

// deliverPage passes a page to its caller, or drops it if nobody waits for it any more.
func (p *pageRequests) deliverPage(page *pb.Page) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, ok := p.waiting[page.Nonce]; ok {
		delete(p.waiting, page.Nonce)
		c <- page
	}
}

// Page fetches a page of metrics, gzipped, from a worker over its session.
func (l *Leader) Page(ctx context.Context, poolName, worker, page string) ([]byte, error) {
	t, err := l.currentTerm()
	if err != nil {
		return nil, err
	}
	s, why := t.findSession(poolName, worker)
	if s == nil {
		return nil, &fsm.Refusal{Kind: fsm.NotFound, Message: why}
	}
	nonce, answer, ok := s.pages.startRequest()
	if !ok {
		return nil, &fsm.Refusal{
			Kind: fsm.Full,
			Message: fmt.Sprintf("worker %s of pool %s has not answered %d requests for metrics: scrape it less often",
				worker, poolName, maxPendingPages),
		}
	}
	defer s.pages.cancelRequest(nonce)
	s.endOnError(s.out.queuePageRequest(&pb.PageRequest{Nonce: nonce, Name: page}))
	select {
	case p := <-answer:
		switch {
		case p.Error != "":
			return nil, &fsm.Refusal{Kind: fsm.NotFound, Message: fmt.Sprintf("worker %s of pool %s: %s", worker, poolName, p.Error)}
		case len(p.Gzip) > maxPageBytes:
			return nil, &fsm.Refusal{
				Kind: fsm.Invalid,
				Message: fmt.Sprintf("worker %s of pool %s sent a page of %d bytes; at most %d",
					worker, poolName, len(p.Gzip), maxPageBytes),
			}
		}
		return p.Gzip, nil
	case <-time.After(pageTimeout):
		return nil, fmt.Errorf("worker %s of pool %s did not send page %s within %v", worker, poolName, page, pageTimeout)
	case <-s.ctx.Done():
		return nil, fmt.Errorf("the session of worker %s of pool %s ended: %w", worker, poolName, context.Cause(s.ctx))
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
