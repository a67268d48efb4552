package raftnode

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
)

// lineCount is a writer that only counts the lines written to it.
type lineCount struct{ lines atomic.Int64 }

func (c *lineCount) Write(p []byte) (int, error) {
	c.lines.Add(int64(strings.Count(string(p), "\n")))
	return len(p), nil
}

// A resolver's errors differ in the source port that they name, but count as repeats and are logged
// once.
func TestNameThatDoesNotResolveIsLoggedOnce(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	var asked atomic.Int64
	var log lineCount
	c := newTestCluster(t, 1, func(c *Config) {
		c.Join = append(c.Join, "n2.example:7600")
		c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Info})
		c.Dial = func(context.Context, string, string) (net.Conn, error) {
			cause := fmt.Sprintf("read udp 127.0.0.1:%d->127.0.0.53:53: i/o timeout", 40000+asked.Add(1))
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: cause, Name: "n2.example", Server: "127.0.0.53:53", IsTimeout: true}}
		}
	})
	c.startAll()
	eventually(t, "many tries", func() error {
		if n := asked.Load(); n < 8 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	if n := log.lines.Load(); n != 1 {
		t.Errorf("%d lines in the log", n)
	}
	if why := c.nodes[0].node.Status().Why; !strings.Contains(why, "cannot reach n2.example:7600") {
		t.Error(why)
	}
}

// Raft logs each attempt to reach a member, with a back-off time that differs.
func TestRaftLoggerDropsRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lineCount
		l := newRaftLogger(hclog.New(&hclog.LoggerOptions{Output: &log}))
		for i := range 100 {
			l.Error("failed to heartbeat to", "peer", "n2", "backoff time", i)
			l.Warn("failed to heartbeat to", "peer", "n3")
			l.Info("entering follower state")
		}
		if n := log.lines.Load(); n != 102 {
			t.Errorf("%d lines, want 100 and one for each peer", n)
		}
		<-time.After(10 * time.Second) // on synctest's fake clock
		l.Error("failed to heartbeat to", "peer", "n2")
		if log.lines.Load() != 103 {
			t.Error("a failure that lasts is not logged again")
		}
	})
}
