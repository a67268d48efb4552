package gateway

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// Config holds a gateway's settings.
type Config struct {
	Home        capability.Capability // supplies the cluster's addresses and pins, and reads the pools
	Key         identity.Key
	Advertise   string                       // host:port in the capabilities that the gateway issues
	TimeLimit   time.Duration                // time limit for each job; 0 means the pool's limit
	ImportedIDs map[[sha256.Size]byte]string // the gateway's object ids, by the SHA-256 of OCluster's old ids
	Agent       string
	HTTPProxy   string // for connections to the cluster; see client.Options
	// Instance distinguishes this gateway from other gateways of the cluster, and is stable across
	// restarts. A job whose client was told of its start is found again only within the same
	// instance.
	Instance string
	// FailLostBuilds makes a job fail, instead of running again, if an attempt is lost after it has
	// sent output of the build.
	FailLostBuilds bool
	Show           func(io.Writer, *pb.PoolView) error // prints a pool as text
	// Workers serves the capabilities of workers; nil: workers are refused.
	Workers func(capability.Capability, *vat.Conn) (vat.Object, error)
	// OnLongOutage is called repeatedly once the cluster has not answered for five minutes. It may be nil.
	OnLongOutage func(error)
	// CheckDisk returns an error while the disk is too full for workers. OnFullDisk is then called
	// repeatedly. Both are nil if workers are refused.
	CheckDisk  func() error
	OnFullDisk func(error)
	Logger     hclog.Logger
}

// Gateway serves OCluster's API.
type Gateway struct {
	Config
	log       hclog.Logger
	ctx       context.Context // ends with Run
	startedAt time.Time
	bootID    uint64         // random, and not 0
	work      sync.WaitGroup // goroutines that watch jobs and read logs

	leaseTimes *leaseTimes
	answeredAt atomic.Pointer[time.Time] // when pollCluster last got an answer; nil: never
	isDiskFull atomic.Bool
	// startedBuilds counts the job objects that clients hold. A client releases one when it has the log and
	// the result, which the gateway cannot see otherwise: its last answers may still be on their way.
	startedBuilds atomic.Int64

	mu         sync.Mutex
	accounts   map[string]*account // by object id
	orphans    map[digest][]*build
	duplicates duplicateCounter
}

// retryTimeout is how long a call waits for an unreachable cluster. Then the gateway closes the
// connection, and the client starts over.
const retryTimeout = 5 * time.Minute

// New returns a gateway.
func New(c Config) *Gateway {
	return &Gateway{
		Config: c, log: c.Logger, bootID: rand.Uint64() | 1, leaseTimes: newLeaseTimes(),
		accounts: map[string]*account{}, orphans: map[digest][]*build{},
	}
}

// Run serves the listener until ctx ends. Jobs then keep running for as long as the cluster waits for
// a disconnected client.
func (g *Gateway) Run(ctx context.Context, l net.Listener) error {
	home, err := client.New(g.Home, client.Options{RetryFor: retryTimeout, Agent: g.Agent, Proxy: g.HTTPProxy})
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer home.Close()
	defer g.work.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g.ctx = ctx
	g.startedAt = time.Now()
	g.work.Go(func() { g.pollCluster(ctx, home) })
	if g.CheckDisk != nil {
		g.work.Go(func() { g.pollDisk(ctx) })
	}
	return vat.Serve(ctx, l, g.Key.ServerTLS(), func(socket net.Conn) { g.serveConn(ctx, socket) })
}

// errStopping is what clients print when the gateway ends their connection.
var errStopping = errors.New("the weir gateway is stopping")

func (g *Gateway) serveConn(ctx context.Context, socket net.Conn) {
	socket = g.detectProtocol(ctx, socket)
	if socket == nil {
		return
	}
	serving, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	defer context.AfterFunc(ctx, func() { stop(errStopping) })()
	from := socket.RemoteAddr().String()
	s := &session{gateway: g, log: g.log.With("client", from)}
	s.conn = vat.New(socket, s.restoreObject)
	defer g.leaseTimes.removeConn(s.conn)
	s.log.Debug("connected")
	err := s.conn.Run(serving)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		s.log.Warn("connection ended", "why", err)
	default:
		s.log.Debug("disconnected")
	}
}

// session is one connection.
type session struct {
	gateway *Gateway
	conn    *vat.Conn
	log     hclog.Logger
}

// restoreObject finds the object that an id stands for.
func (s *session) restoreObject(id string) (vat.Object, error) {
	g := s.gateway
	if known, ok := g.ImportedIDs[sha256.Sum256([]byte(id))]; ok {
		id = known
	}
	card, err := ParseObjectID(id, g.Home)
	if err != nil {
		return nil, err
	}
	switch kind := card.Param(capability.ParamKind); kind {
	case "submit":
		a, err := g.acquireAccount(card)
		return &submission{session: s, account: a}, err
	case "admin", "operator":
		a, err := g.acquireAccount(card)
		return &admin{session: s, account: a}, err
	case "worker":
		if g.Workers == nil {
			return nil, errors.New("this gateway takes no workers: start it with --state-dir")
		}
		g.leaseTimes.addConn(s.conn, card.Param(capability.ParamPool))
		return g.Workers(card, s.conn)
	default:
		return nil, fmt.Errorf("a weir capability of kind %q cannot be used by OCluster's programs", kind)
	}
}

// handleClusterError converts an error for the caller. If the gateway is stopping or the cluster is
// unreachable, it closes the connection instead, because OCluster's clients treat any error as a
// failed build.
func (s *session) handleClusterError(err error) error {
	switch {
	case err == nil:
	case s.gateway.ctx.Err() != nil:
		s.conn.Break(errStopping)
	case isUnreachable(err):
		s.conn.Break(&unreachableError{err})
	}
	return toException(err)
}

func isUnreachable(err error) bool {
	if _, down := errors.AsType[*client.UnavailableError](err); down {
		return true
	}
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.DeadlineExceeded
}

// toException converts an error to an exception with a readable message.
func toException(err error) error {
	if err == nil {
		return nil
	}
	return &vat.Exception{Reason: client.Message(err)}
}

// unreachableError closes a connection whose client should reconnect.
type unreachableError struct{ err error }

func (e *unreachableError) Error() string {
	return "the cluster does not answer: " + client.Message(e.err)
}

// mayReconnect reports whether the cause of a connection's end suggests that the client is still alive
// and will come back for its jobs.
func mayReconnect(cause error) bool {
	if _, ok := errors.AsType[*unreachableError](cause); ok {
		return true
	}
	late, ok := errors.AsType[net.Error](cause)
	return ok && late.Timeout()
}

// account is the weir client for one capability. All connections that use the capability share it.
type account struct {
	gateway      *Gateway
	id           string
	credential   capability.Capability
	client       *client.Client
	users        int
	poolReads    *poolReads
	builds       sync.Map // the set of each *build that is watched
	stopRenewals context.CancelFunc
}

func (g *Gateway) acquireAccount(card capability.Capability) (*account, error) {
	id := ObjectID(card)
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.accounts[id]
	if a == nil {
		cl, err := client.New(card, client.Options{RetryFor: retryTimeout, Agent: g.Agent, Proxy: g.HTTPProxy})
		if err != nil {
			return nil, err
		}
		renewing, stop := context.WithCancel(g.ctx)
		a = &account{gateway: g, id: id, credential: card, client: cl, poolReads: newPoolReads(), stopRenewals: stop}
		g.work.Go(func() { a.renewClaims(renewing) })
		g.accounts[id] = a
	}
	a.users++
	return a, nil
}

func (a *account) retain() *account {
	a.gateway.mu.Lock()
	defer a.gateway.mu.Unlock()
	a.users++
	return a
}

func (a *account) release() {
	a.gateway.mu.Lock()
	defer a.gateway.mu.Unlock()
	a.users--
	if a.users == 0 {
		delete(a.gateway.accounts, a.id)
		a.stopRenewals()
		if err := a.client.Close(); err != nil {
			a.gateway.log.Warn("could not close a client of the cluster", "error", err)
		}
	}
}
