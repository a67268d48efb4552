package gateway

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/logqueue"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	pollInterval = time.Second
	pollTimeout  = 10 * time.Second
	// unreadyAfter is how long the leader may be silent before /readyz fails.
	unreadyAfter = 5 * time.Second

	// firstRequestTimeout is how long a new connection may stay unused.
	firstRequestTimeout = time.Minute
	maxHTTPRequestBytes = 16 << 10
)

// pollCluster keeps asking the leader for the pools, until ctx ends. The answers have the lease times,
// and show that the cluster can be reached.
func (g *Gateway) pollCluster(ctx context.Context, home *client.Client) {
	wasRefused := false
	wasCutOff := false
	for {
		asking, cancel := context.WithTimeout(ctx, pollTimeout)
		reply, err := home.Admin().ListPools(asking, &pb.ListPoolsRequest{})
		cancel()
		for _, p := range reply.GetPools() {
			g.leaseTimes.recordPool(p)
		}
		isRefused := client.Refused(err)
		isCutOff := err != nil && !isRefused
		switch {
		case ctx.Err() != nil:
			return
		case isRefused && !wasRefused:
			g.log.Warn("cannot read the pools' lease times, so silent workers may be dropped early: give --connect a read capability",
				"error", client.Message(err))
		case isCutOff && !wasCutOff:
			g.log.Warn("cannot reach the cluster: if it has moved to other addresses, "+
				"run 'weir cap refresh FILE --node HOST:PORT' on the capability of --connect, and restart the gateway", "error", client.Brief(err))
		case wasCutOff && !isCutOff:
			g.log.Info("the cluster answers again")
		}
		wasRefused = isRefused
		wasCutOff = isCutOff
		if !isCutOff {
			g.answeredAt.Store(new(time.Now()))
		}
		if at := g.answeredAt.Load(); at != nil && time.Since(*at) > retryTimeout && g.OnLongOutage != nil {
			g.OnLongOutage(&unreachableError{err})
		}
		_ = retry.Sleep(ctx, pollInterval) // if ctx has ended, the next iteration notices
	}
}

// pollDisk keeps checking the disk of the workers' state, until ctx ends.
func (g *Gateway) pollDisk(ctx context.Context) {
	for ctx.Err() == nil {
		err := g.CheckDisk()
		switch wasFull := g.isDiskFull.Swap(err != nil); {
		case err != nil && !wasFull:
			g.log.Warn("not ready, and disconnecting idle workers: free space under --state-dir", "error", err)
		case err != nil: // A balancer has had time to notice, so it sends the workers elsewhere.
			g.OnFullDisk(err)
		case wasFull:
			g.log.Info("the disk has room again")
		}
		_ = retry.Sleep(ctx, pollInterval) // the loop notices the end of ctx
	}
}

func (g *Gateway) reachesLeader() bool {
	at := g.answeredAt.Load()
	return at != nil && time.Since(*at) < unreadyAfter
}

// peekedConn is a connection whose first bytes are in a buffer.
type peekedConn struct {
	net.Conn
	reader *bufio.Reader
}

// Read implements net.Conn.
func (c peekedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// NetConn returns the underlying connection, as tls.Conn does.
func (c peekedConn) NetConn() net.Conn { return c.Conn }

// detectProtocol returns the connection if its peer speaks Cap'n Proto. Otherwise it answers a health
// check, closes the connection and returns nil.
func (g *Gateway) detectProtocol(ctx context.Context, socket net.Conn) net.Conn {
	ctx, cancel := vat.OutlastStop(ctx, firstRequestTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })() // ends the read
	conn := peekedConn{socket, bufio.NewReader(socket)}
	// As the beginning of a Cap'n Proto message, these methods would announce millions of segments.
	switch start, err := conn.reader.Peek(4); {
	case string(start) == "GET ", string(start) == "HEAD":
		g.answerHealthCheck(conn)
	case err == nil:
		return conn
	}
	_ = socket.Close() // the peer may have left already
	return nil
}

func (g *Gateway) answerHealthCheck(conn net.Conn) {
	req, err := http.ReadRequest(bufio.NewReader(io.LimitReader(conn, maxHTTPRequestBytes)))
	code, text := http.StatusOK, "ok\n"
	switch {
	case err != nil:
		code, text = http.StatusBadRequest, "this is not an HTTP request\n"
	case req.URL.Path == "/healthz":
	case req.URL.Path == "/metrics":
		text = g.formatMetrics()
	case req.URL.Path != "/readyz":
		code, text = http.StatusNotFound, "a gateway has only /healthz, /readyz and /metrics\n"
	case g.ctx.Err() != nil:
		code, text = http.StatusServiceUnavailable, "the gateway is stopping\n"
	case g.isDiskFull.Load():
		code, text = http.StatusServiceUnavailable, "the disk of the gateway's --state-dir is nearly full\n"
	case !g.reachesLeader():
		code, text = http.StatusServiceUnavailable, "the gateway cannot reach the cluster's leader\n"
	}
	reply := http.Response{
		StatusCode: code, ProtoMajor: 1, ProtoMinor: 1, Request: req, Close: true,
		Header: http.Header{"Content-Type": {"text/plain"}}, ContentLength: int64(len(text)), Body: io.NopCloser(strings.NewReader(text)),
	}
	out := bufio.NewWriter(conn)
	if reply.Write(out) == nil {
		_ = out.Flush() // the check then fails by itself
	}
}

func (g *Gateway) formatMetrics() string {
	registry := prometheus.NewRegistry()
	// The port is public, so the rest of Go's metrics, such as its version, are left out.
	goroutines := prometheus.NewGauge(prometheus.GaugeOpts{Name: "go_goroutines", Help: "Goroutines of the gateway."})
	goroutines.Set(float64(runtime.NumGoroutine()))
	started := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "weir_gateway_started_builds", Help: "Started builds that their clients still hold, and that a restart of the gateway would fail.",
	})
	started.Set(float64(g.startedBuilds.Load()))
	registry.MustRegister(logqueue.DroppedLines, goroutines, started)
	families, _ := registry.Gather() // counters and gauges cannot fail
	var text strings.Builder
	for _, family := range families {
		_, _ = expfmt.MetricFamilyToText(&text, family) // nor can a strings.Builder
	}
	return text.String()
}
