//go:build linux

package buildlog

import (
	"context"
	"crypto/sha256"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

// BenchmarkSmallLogs measures the whole life of many concurrent 1 KiB logs: they are spooled,
// shipped, stored on three disks, completed by a committed command, and dropped.
func BenchmarkSmallLogs(b *testing.B) {
	c, w := startCluster(b, "n1", "n2", "n3")
	line := []byte(strings.Repeat("x", 1023) + "\n")
	const group = 900
	b.SetBytes(int64(len(line)))
	for done := 0; done < b.N; {
		n := min(group, b.N-done)
		b.StopTimer()
		ids := c.startJobs(n)
		b.StartTimer()
		for _, id := range ids {
			l, err := w.spool.Create(id)
			if err != nil {
				b.Fatal(err)
			}
			if _, err := l.Write(line); err != nil {
				b.Fatal(err)
			}
			endLog(b, l)
		}
		if err := w.spool.WaitEmpty(b.Context()); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		c.finishAll(ids)
		b.StartTimer()
		done += n
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "logs/s")
}

// BenchmarkTail measures the throughput of one log from its worker through the leader to a reader
// that follows it.
func BenchmarkTail(b *testing.B) {
	c := newCluster(b, "n1", "n2", "n3")
	c.createPoolAndWorker(&pb.PoolConfig{LogLimitBytes: room})
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	l, id := w.beginLog()
	part := []byte(strings.Repeat(strings.Repeat("x", 79)+"\n", 400))
	b.SetBytes(int64(len(part)))
	x := &tail{done: make(chan error, 1)}
	go func() {
		x.done <- c.node("n1").Read(context.Background(), &pb.ReadLogRequest{Job: id.Job, Follow: true}, func(d *pb.LogData) error {
			x.mu.Lock()
			x.last = d
			x.mu.Unlock()
			return nil
		})
	}()
	for b.Loop() {
		if _, err := l.Write(part); err != nil {
			b.Fatal(err)
		}
	}
	endLog(b, l)
	if err := <-x.done; err != nil || !x.message().Complete {
		b.Fatal(err, x.message())
	}
}

// BenchmarkFailover measures the time from a leader's death, with 200 MB written, until a reader on
// another node gets new bytes.
func BenchmarkFailover(b *testing.B) {
	for range b.N {
		b.StopTimer()
		c, w := startCluster(b, "n1", "n2", "n3")
		l, id := w.beginLog()
		x := followLog(b.Context(), id, func() []*node { return []*node{c.node("n3")} })
		part := strings.Repeat("0123456789abcde\n", 1<<16)
		for range 200 {
			writeLog(b, l, part)
		}
		testenv.WaitUntil(b, "the reader has most of it", func() bool { return x.size() > 150<<20 })
		b.StartTimer()
		c.kill(c.node("n1"))
		writeLog(b, l, "new\n")
		c.makeLeader("n2")
		testenv.WaitUntil(b, "the reader has all of it", func() bool { return x.size() == 200<<20+4 })
		b.StopTimer()
		endLog(b, l)
		if err := <-x.done; err != nil {
			b.Fatal(err)
		}
		w.stop()
	}
}

// startJobs makes n running jobs.
func (c *cluster) startJobs(n int) []spool.ID {
	ids := make([]spool.ID, n)
	sum := sha256.Sum256(nil)
	c.proposeMany(n, func(i int) *pb.Command {
		return &pb.Command{Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{Client: "c", Pool: "p", SpecSha256: sum[:], Slots: 1, GrantTo: "w"}}}
	}, func(i int, r fsm.Result) {
		ids[i] = spool.ID{Lease: uint64(r.Lease), Job: uint64(r.Job), Attempt: uint32(r.Attempt)}
	})
	return ids
}

func (c *cluster) finishAll(ids []spool.ID) {
	key := sha256.Sum256([]byte(instanceKey))
	c.proposeMany(len(ids), func(i int) *pb.Command {
		return &pb.Command{Op: &pb.Command_FinishAttempt{FinishAttempt: &pb.FinishAttempt{
			Lease: ids[i].Lease, Holder: &pb.Holder{Pool: "p", Worker: "w", KeySha256: key[:]},
			Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED},
		}}}
	}, func(int, fsm.Result) {})
}

func (c *cluster) proposeMany(n int, make func(int) *pb.Command, done func(int, fsm.Result)) {
	var wg sync.WaitGroup
	wg.Add(n)
	for i := range n {
		c.store.ProposeAsync(make(i), func(r fsm.Result, err error) {
			if err != nil {
				c.t.Errorf("propose: %v", err)
			}
			done(i, r)
			wg.Done()
		})
	}
	wg.Wait()
}

// BenchmarkCompleteLog measures the time from a log's last byte to its completion, on an otherwise
// idle cluster.
func BenchmarkCompleteLog(b *testing.B) {
	c, w := startCluster(b, "n1", "n2", "n3")
	for b.Loop() {
		b.StopTimer()
		l, id := w.beginLog()
		writeLog(b, l, "x")
		b.StartTimer()
		endLog(b, l)
		if err := w.spool.WaitEmpty(b.Context()); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		c.finishAttempt(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
		b.StartTimer()
	}
}
