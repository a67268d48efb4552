package git

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// listingKey is equal for requests that the server cannot tell apart.
type listingKey struct {
	bare      string // stands for the address, and for whose credentials are used
	loginHash [sha256.Size]byte
	options   string
	wantsRefs bool
}

// listing is the result of git ls-remote.
type listing struct {
	list   refList
	output string
	ok     bool
	err    error
}

// listRefs asks the server for its refs, and adds them to list unless that is nil. Over ssh, jobs with
// equal credentials that wait for a login share one answer. Its request begins after all their calls.
func (c *clone) listRefs(ctx context.Context, list *refList, options ...string) (output string, ok bool, err error) {
	ask := func(turn *loginTurn) (l listing) {
		out := io.Discard
		if list != nil {
			out = &l.list
		}
		cmd := c.listCommand(out, options)
		cmd.turn = turn
		l.output, l.ok, l.err = c.contactServer(ctx, cmd)
		return l
	}
	var l listing
	if usesSSH(c.url) {
		key := listingKey{c.bare, c.loginHash, strings.Join(options, " "), list != nil}
		if l, err = c.listings.shareCall(ctx, key, c.awaitLoginTurn, ask); err != nil {
			return "", false, err
		}
	} else {
		l = ask(nil)
	}
	if list != nil {
		list.refs = slices.Clone(l.list.refs)
		list.others = l.list.others
		list.head = cmp.Or(l.list.head, list.head)
	}
	return l.output, l.ok, l.err
}

// sharedCalls lets callers with equal keys share a call that still waits for its turn.
type sharedCalls[K comparable, R any] struct {
	mu      sync.Mutex
	waiting map[K]*sharedCall[R]
}

type sharedCall[R any] struct {
	done    chan struct{}
	result  R
	isValid bool // the context of the caller that made the call has not ended
}

// shareCall returns the result of a call that begins after shareCall: its own, or another with this key.
func (s *sharedCalls[K, R]) shareCall(
	ctx context.Context,
	key K,
	awaitTurn func(context.Context) (*loginTurn, error),
	call func(*loginTurn) R,
) (R, error) {
	for {
		shared, isOwn := s.joinCall(key)
		if isOwn {
			defer close(shared.done)
			turn, err := awaitTurn(ctx)
			s.mu.Lock()
			delete(s.waiting, key)
			s.mu.Unlock()
			if err == nil {
				defer turn.end()
				shared.result = call(turn)
				shared.isValid = ctx.Err() == nil
			}
			return shared.result, err
		}
		if err := shared.awaitEnd(ctx); err != nil {
			var none R
			return none, err
		}
		if shared.isValid {
			return shared.result, nil
		}
	}
}

func (s *sharedCall[R]) awaitEnd(ctx context.Context) error {
	defer outage.BeginQueuing(ctx)()
	select {
	case <-s.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the git server: %w", context.Cause(ctx))
	}
}

func (s *sharedCalls[K, R]) joinCall(key K) (shared *sharedCall[R], isOwn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if shared, ok := s.waiting[key]; ok {
		return shared, false
	}
	if s.waiting == nil {
		s.waiting = map[K]*sharedCall[R]{}
	}
	s.waiting[key] = &sharedCall[R]{done: make(chan struct{})}
	return s.waiting[key], true
}
