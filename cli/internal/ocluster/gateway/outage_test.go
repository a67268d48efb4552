//go:build linux

package gateway_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// OCluster's plugin resubmits a waiting job only if its call failed because the connection closed.
// Any other error fails the build.
func TestStoppingFailsNoWaitingJob(t *testing.T) {
	w := startFixture(t, 1)
	w.cluster.NewPool("idle", nil)
	c := w.dialSubmitter()
	var jobs []*submittedJob
	for i := range 200 {
		jobs = append(jobs, c.submit("idle", obuilderJob(fmt.Sprint("ok ", i))))
	}
	for _, s := range jobs {
		_, err := s.ticket.Wait(w.cluster.Context())
		w.must(err)
	}
	w.stop()
	for _, s := range jobs {
		if _, err := s.job.Wait(w.cluster.Context()); !errors.Is(err, vat.ErrLost) {
			t.Fatalf("a waiting job ended with %v", err)
		}
	}
}

func TestFinishedJobsAreBuiltAgainAfterARestart(t *testing.T) {
	w := startFixture(t, 1)
	for builds := 1; builds <= 2; builds++ {
		if out := w.dialSubmitter().submit("p", obuilderJob("ok x")).output(); out != "x" || len(w.tasks) != builds {
			t.Fatalf("result %q after %d builds, want %d", out, len(w.tasks), builds)
		}
		w.restartGateway()
	}
}

// timeoutListener is a listener whose connections end as they do when the network fails.
type timeoutListener struct{ net.Listener }

func (l timeoutListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return timeoutConn{c}, err
}

type timeoutConn struct{ net.Conn }

func (c timeoutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

func TestClientResumesJobAfterNetworkFailure(t *testing.T) {
	w := startFixture(t, 1)
	w.stop()
	w.startGateway(timeoutListener{w.listen()})
	c := w.dialSubmitter()
	if text, _ := c.submit("p", obuilderJob("wait 1")).log(15); text != "waiting\n" {
		t.Fatalf("log %q", text)
	}
	w.must(c.tcp.Close())
	w.cluster.Wait("the job's wait for its client", w.gateway.HasOrphans)
	again := w.dialSubmitter().submit("p", obuilderJob("wait 1"))
	_, err := again.ticket.Wait(w.cluster.Context())
	w.must(err)
	close(w.gate("1"))
	if out := again.output(); out != "1" || len(w.tasks) != 1 {
		t.Errorf("result %q after %d builds", out, len(w.tasks))
	}
}

// keepAliveListener reports how long each change of a connection's settings lets its peer be silent.
type keepAliveListener struct {
	net.Listener
	silences chan time.Duration
}

func (l keepAliveListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return keepAliveConn{c, l.silences}, err
}

type keepAliveConn struct {
	net.Conn
	silences chan time.Duration
}

func (c keepAliveConn) SetKeepAliveConfig(k net.KeepAliveConfig) error {
	err := c.Conn.(*net.TCPConn).SetKeepAliveConfig(k)
	if err == nil {
		c.silences <- time.Duration(k.Count-1) * k.Interval // the silence may begin just before the first probe
	}
	return err
}

func TestKeepAliveOutlastsTheLeaseTime(t *testing.T) {
	w := startFixture(t, 1)
	silences := make(chan time.Duration, 10)
	w.startGateway(keepAliveListener{w.listen(), silences})
	w.startOClusterWorker(w.createOClusterPool(), "o1")
	if got := testenv.Receive(t, silences); got < leaseMs*time.Millisecond {
		t.Errorf("a worker may be silent for %v", got)
	}
	w.cluster.NewPool("patient", &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds()})
	w.dialSubmitter().enqueue("patient", obuilderJob("x"))
	if got := testenv.Receive(t, silences); got < time.Hour {
		t.Errorf("a client may be silent for %v", got)
	}
}
