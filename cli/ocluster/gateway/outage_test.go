package gateway_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"

	"github.com/weirbuild/weir/cli/ocluster/vat"
)

// OCluster's plugin submits a waiting job again only if its call ended with the connection.
func TestStoppingFailsNoWaitingJob(t *testing.T) {
	w := start(t, 1)
	w.cluster.NewPool("idle", nil)
	c := w.submitter()
	var jobs []*submitted
	for i := range 200 {
		jobs = append(jobs, c.submit("idle", obuilder(fmt.Sprint("ok ", i))))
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
	w := start(t, 1)
	for builds := 1; builds <= 2; builds++ {
		if out := w.submitter().submit("p", obuilder("ok x")).output(); out != "x" || len(w.tasks) != builds {
			t.Fatalf("result %q after %d builds, want %d", out, len(w.tasks), builds)
		}
		w.restart()
	}
}

// timingOut is a listener whose connections end as they do when the network fails.
type timingOut struct{ net.Listener }

func (l timingOut) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return timedOut{c}, err
}

type timedOut struct{ net.Conn }

func (c timedOut) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

func TestAClientFindsItsJobAfterANetworkFailure(t *testing.T) {
	w := start(t, 1)
	w.stop()
	w.serve(timingOut{w.listen()})
	c := w.submitter()
	if text, _ := c.submit("p", obuilder("wait 1")).log(15); text != "waiting\n" {
		t.Fatalf("log %q", text)
	}
	w.must(c.tcp.Close())
	w.cluster.Wait("the job's wait for its client", w.gateway.HasOrphans)
	again := w.submitter().submit("p", obuilder("wait 1"))
	_, err := again.ticket.Wait(w.cluster.Context())
	w.must(err)
	close(w.gate("1"))
	if out := again.output(); out != "1" || len(w.tasks) != 1 {
		t.Errorf("result %q after %d builds", out, len(w.tasks))
	}
}
