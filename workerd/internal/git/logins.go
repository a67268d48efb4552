package git

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// By default, sshd drops connections while more than ten have not logged in. So a worker takes turns
// for its logins to each server. A turn ends with the login, and not with the download.
const (
	maxLogins = 2
	// maxTurn ends the turn of a command whose server hangs, perhaps only for its repository.
	maxTurn = 5 * time.Second
	// greetingLifetime is how long a successful probe counts. From OpenSSH 9.8 on, sshd shuts out a
	// client that often connects without logging in.
	greetingLifetime = 10 * time.Second
)

// sshServers holds what the jobs of a worker share about each ssh server.
type sshServers struct {
	mu      sync.Mutex
	queues  map[string]*loginQueue // by host and port
	greeted map[string]time.Time   // when a probe has last succeeded, by address
}

type loginQueue struct {
	turns chan struct{} // has a value for each login in progress
	users int           // commands that have a turn or wait for one
}

// loginTurn allows one login.
type loginTurn struct{ end func() } // end may be called more than once

// awaitLoginTurn waits until the worker may log in to the clone's server.
func (c *clone) awaitLoginTurn(ctx context.Context) (*loginTurn, error) {
	defer outage.BeginQueuing(ctx)()
	a := c.parsedAddress()
	s := &c.sshServers
	server := net.JoinHostPort(strings.ToLower(a.Host), cmp.Or(a.Port, defaultPorts["ssh"]))
	q := s.joinQueue(server)
	select {
	case q.turns <- struct{}{}:
		return &loginTurn{sync.OnceFunc(func() {
			<-q.turns
			s.leaveQueue(server, q)
		})}, nil
	case <-ctx.Done():
		s.leaveQueue(server, q)
		return nil, fmt.Errorf("wait for a login to %s: %w", c.serverName(), context.Cause(ctx))
	}
}

func (s *sshServers) joinQueue(server string) *loginQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queues == nil {
		s.queues = map[string]*loginQueue{}
	}
	if s.queues[server] == nil {
		s.queues[server] = &loginQueue{turns: make(chan struct{}, maxLogins)}
	}
	s.queues[server].users++
	return s.queues[server]
}

func (s *sshServers) leaveQueue(server string, q *loginQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q.users--
	if q.users == 0 {
		delete(s.queues, server)
	}
}

// endAfterLogin ends the turn once a command's trace shows an answer of the server, or ctx ends.
func (t *loginTurn) endAfterLogin(ctx context.Context, trace *os.File) {
	defer t.end()
	ctx, cancel := context.WithTimeout(ctx, maxTurn)
	defer cancel()
	for tick := time.Tick(10 * time.Millisecond); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		// the marks of a packet in git's trace, and of a request in that of git-lfs
		if _, end := readEnd(trace); bytes.Contains(end, []byte(" packet: ")) || bytes.Contains(end, []byte(": HTTP: ")) {
			return
		}
	}
}

// awaitGreeting probes the clone's ssh server at an address, unless a probe has just succeeded.
func (c *clone) awaitGreeting(ctx context.Context, address string) error {
	if c.sshServers.hasGreeted(address) {
		return nil
	}
	away, err := c.greetings.shareCall(ctx, address, c.awaitLoginTurn, func(turn *loginTurn) error {
		if c.sshServers.hasGreeted(address) {
			return nil
		}
		defer time.AfterFunc(maxTurn, turn.end).Stop()
		err := outage.ProbeTCP(ctx, c.serverName(), address, "SSH-")
		if err == nil {
			c.sshServers.recordGreeting(address)
		}
		return err
	})
	return cmp.Or(err, away)
}

func (s *sshServers) hasGreeted(address string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.greeted[address]) < greetingLifetime
}

func (s *sshServers) recordGreeting(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.greeted == nil {
		s.greeted = map[string]time.Time{}
	}
	maps.DeleteFunc(s.greeted, func(_ string, at time.Time) bool { return time.Since(at) >= greetingLifetime })
	s.greeted[address] = time.Now()
}
