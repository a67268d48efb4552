package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/network/spread"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// MaxMessage limits one message between nodes. The list of all workers is the largest.
const MaxMessage = 64 << 20

// Config configures a Set.
type Config struct {
	RoundTrip timelimit.RoundTrip

	Credentials credentials.TransportCredentials                            // this node's credentials for dialing other nodes
	Cluster     func() string                                               // the cluster's id; empty while there is none
	Members     func() []raftnode.Member                                    // the members, as this node knows them
	Dial        func(ctx context.Context, address string) (net.Conn, error) // nil: use package dial
}

// Set holds the connections to the other members.
type Set struct {
	Config

	mu     sync.Mutex
	conns  map[target]*spread.Conn
	lines  map[target]*lineWatcher // measurements of each connection's network link
	closed bool
}

// target is the destination of a connection. Without a name, any node at the address is accepted.
type target struct{ name, address string }

// New returns a set without connections; they are made on demand.
func New(c Config) *Set {
	if c.Dial == nil {
		c.Dial = dial.Dialer{}.Dial
	}
	return &Set{Config: c, conns: map[target]*spread.Conn{}, lines: map[target]*lineWatcher{}}
}

// Members returns the members of the cluster, this node among them.
func (s *Set) Members() []raftnode.Member { return s.Config.Members() }

// Conn returns the connection to a member, given by its node id or address. Conn does not wait
// until the connection is up; calls on the connection wait or fail. Calls also fail if a different
// node answers at the member's address.
func (s *Set) Conn(member string) (grpc.ClientConnInterface, error) {
	to, err := s.findTarget(member)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, fmt.Errorf("connect to %s: this node is stopping", to.address)
	}
	if c, ok := s.conns[to]; ok {
		return c, nil
	}
	line := &lineWatcher{dial: s.Dial}
	c, err := spread.New(func() (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+to.address, s.dialOptions(to, line)...)
	})
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", to.address, err)
	}
	s.conns[to] = c
	s.lines[to] = line
	return c, nil
}

func (s *Set) findTarget(member string) (target, error) {
	var found []target
	for _, m := range s.Members() {
		if string(m.ID) == member || m.Address == member {
			found = append(found, target{m.Name, m.Address})
		}
	}
	if len(found) == 1 {
		return found[0], nil
	}
	if _, _, err := net.SplitHostPort(member); err != nil {
		return target{}, fmt.Errorf("connect to %q: it is neither a member's id nor an address", member)
	}
	return target{address: member}, nil
}

const (
	// pruneInterval is how long a connection to a former member may stay.
	pruneInterval = time.Minute
	// learnInterval is how often Run looks up the IP addresses of new members.
	learnInterval = 2 * time.Second
)

// Run closes connections to addresses that no longer belong to a member, until ctx ends. It also
// resolves and remembers the members' IP addresses, so that a follower can hold an election even if
// DNS is down then.
func (s *Set) Run(ctx context.Context) error {
	defer dial.OwnLookups()()
	tick := time.Tick(pruneInterval)
	for learn := time.Tick(learnInterval); ; {
		select {
		case <-learn:
			for _, m := range s.Members() {
				dial.Dialer{}.LearnNames(m.Address)
			}
		case <-tick:
			s.pruneConnections()
		case <-ctx.Done():
			return nil
		}
	}
}

// pruneConnections closes the connections to former members. One with an open call stays for now, since
// a forwarded call would end as if its client had cancelled it. The lock is not held while a connection
// is closed, because that can take seconds if a peer does not answer.
func (s *Set) pruneConnections() {
	members := s.Members()
	s.mu.Lock()
	former := maps.Clone(s.conns)
	s.mu.Unlock()
	for _, m := range members {
		delete(former, target{m.Name, m.Address})
		delete(former, target{address: m.Address})
	}
	for to, c := range former {
		if c.CloseIfUnused() {
			s.mu.Lock()
			delete(s.conns, to)
			delete(s.lines, to)
			s.mu.Unlock()
		}
	}
}

// Close ends every connection; calls in progress fail.
func (s *Set) Close() (err error) {
	s.mu.Lock()
	s.closed = true
	conns := s.conns
	s.conns = nil
	clear(s.lines)
	s.mu.Unlock()
	for _, c := range conns {
		err = errors.Join(err, c.Close())
	}
	return err
}

func (s *Set) dialOptions(to target, line *lineWatcher) []grpc.DialOption {
	creds := s.Credentials
	if to.name != "" {
		creds = namedCredentials{creds, to.name}
	}
	return []grpc.DialOption{
		grpc.WithContextDialer(line.dialAndMeasure), // gRPC's default dialer would use HTTPS_PROXY
		grpc.WithTransportCredentials(watchedCredentials{creds, line}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: timelimit.Connect.At(s.RoundTrip),
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: timelimit.Ping.At(s.RoundTrip)}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
		grpc.WithStaticStreamWindowSize(client.StreamWindow), grpc.WithStaticConnWindowSize(client.ConnWindow),
		grpc.WithUnaryInterceptor(s.interceptUnary),
		grpc.WithStreamInterceptor(s.interceptStream),
		grpc.WithDisableServiceConfig(),
	}
}

func (s *Set) interceptUnary(
	ctx context.Context,
	method string,
	req, reply any,
	cc *grpc.ClientConn,
	call grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	return call(s.withClusterID(ctx), method, req, reply, cc, opts...)
}

func (s *Set) interceptStream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return open(s.withClusterID(ctx), desc, cc, method, opts...)
}

// withClusterID adds the cluster's id to the call.
func (s *Set) withClusterID(ctx context.Context) context.Context {
	if id := s.Cluster(); id != "" {
		return metadata.AppendToOutgoingContext(ctx, reason.MetaClusterID, id)
	}
	return ctx
}
