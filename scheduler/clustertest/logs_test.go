//go:build linux

package clustertest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// The leader dies twice while a log is followed. No byte is lost or repeated, and after each
// failover the reader receives the build's new output.
func TestLogSurvivesLeaders(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	worker := c.NewPool("p", nil)
	builds := NewBuilds()
	c.StartWorker(worker, "p", "w1", 1, builds)
	ci := c.NewClient("ci")
	ledger := c.NewLedger(builds)
	ctx := c.Context()
	job, err := ledger.Submit(ctx, c.Client(ci), submit("p", "k", "stream", "end"))
	c.must(err)

	pieces := make(chan string, 1024)
	followed := make(chan error, 1)
	reader := c.Client(ci)
	go func() { // ends with the log
		followed <- reader.Tail(ctx, &pb.ReadLogRequest{Job: job, Follow: true}, func(d *pb.LogData) error {
			pieces <- string(d.Data)
			return nil
		})
		close(pieces)
	}()
	var text strings.Builder
	grow := func() {
		before := text.Len()
		for text.Len() < before+200 {
			piece, ok := <-pieces
			if !ok {
				t.Fatalf("the log ended after %d bytes: %v", text.Len(), <-followed)
			}
			text.WriteString(piece)
		}
	}
	grow()
	for range 2 {
		leader := c.Leader()
		leader.Crash()
		c.Leader()
		grow()
		leader.Start()
		grow()
	}
	builds.Release("end")
	for piece := range pieces {
		text.WriteString(piece)
	}
	c.must(testenv.Receive(t, followed))
	ledger.Verify(c.Admin)
	ledger.onlyAttempts()
	want := builds.Payload(uint64(jobAt(c, job).Last().Lease))
	if !strings.Contains(text.String(), want) || strings.Count(text.String(), "line 17\n") != 1 {
		t.Errorf("followed %d bytes, the build wrote %d", text.Len(), len(want))
	}
}

// The leader's machine loses power: its connections stay open but silent. A reader on a follower continues
// with the next leader, long before a keepalive would notice.
func TestLogSurvivesASilentLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	builds := NewBuilds()
	c.StartWorker(c.NewPool("p", nil), "p", "w1", 1, builds)
	ci := c.NewClient("ci")
	ctx := c.Context()
	reply, err := c.Client(ci).Submit(ctx, submit("p", "k", "stream", "end"))
	c.must(err)

	reader := c.Client(ci, c.Followers()...)
	pieces := make(chan int, 1024)
	followed := make(chan error, 1)
	go func() { // ends with the log
		followed <- reader.Tail(ctx, &pb.ReadLogRequest{Job: reply.Job, Follow: true}, func(d *pb.LogData) error {
			pieces <- len(d.Data)
			return nil
		})
		close(pieces)
	}()
	for read := 0; read < 200; {
		read += testenv.Receive(t, pieces)
	}
	leader := c.Leader()
	cut := time.Now()
	c.Net.Split([]string{leader.Name}, leader.otherParties())
	c.Wait("another leader", func() bool {
		return slices.ContainsFunc(c.Nodes, func(n *Node) bool { return n != leader && n.Leads() })
	})
	for len(pieces) > 0 { // discard the pieces that arrived before the cut
		testenv.Receive(t, pieces)
	}
	testenv.Receive(t, pieces)
	pause := time.Since(cut)
	t.Logf("the reader saw nothing for %v", pause.Round(time.Millisecond))
	if pause > 12*time.Second { // a keepalive takes 13 s
		t.Errorf("the reader saw nothing for %v", pause)
	}
	c.Net.Heal()
	builds.Release("end")
	for range pieces {
	}
	c.must(testenv.Receive(t, followed))
}

// A node that lags does not take an earlier attempt's log for the latest one.
func TestALaggingNodeSendsNoEarlierLog(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	builds := NewBuilds()
	c.StartWorker(c.NewPool("p", nil), "p", "w1", 1, builds)
	ci := c.NewClient("ci")
	ctx := c.Context()
	req := submit("p", "k", "fail", "3")
	req.Spec.RetryExitCodes = []int32{3}
	reply, err := c.Client(ci).Submit(ctx, req)
	c.must(err)
	c.Wait("the first attempt", func() bool { return len(builds.Started()) > 0 })
	admin := c.Client(c.Admin, c.Leader()).Admin()
	// keep the second attempt from starting until the test is ready
	_, err = admin.PausePool(ctx, &pb.PausePoolRequest{Name: "p"})
	c.must(err)
	late := c.Followers()[0]
	attempts := func(n *Node) (all []fsm.Attempt) {
		n.Server.Store().View(func(st *fsm.State) {
			if j, err := st.Job(fsm.JobID(reply.Job)); err == nil {
				all = j.Attempts
			}
		})
		return all
	}
	c.Wait("the first log", func() bool { a := attempts(late); return len(a) > 0 && a[0].Log != nil })
	c.Net.Split([]string{late.Name}, slices.DeleteFunc(late.otherParties(), func(name string) bool { return name == Outside }))
	_, err = admin.PausePool(ctx, &pb.PausePoolRequest{Name: "p", Resume: true})
	c.must(err)
	_, text, err := readAll(ctx, c.Client(ci, late).RetryFor(time.Second), reply.Job)
	if err == nil || text != "" {
		t.Errorf("cut off, it sends %q, %v", text, err)
	}
	c.Wait("the last attempt", func() bool { return jobAt(c, reply.Job).State == pb.JobState_JOB_STATE_SETTLED })
	c.Net.Heal()
	no, text, err := readAll(ctx, c.Client(ci, late), reply.Job)
	c.must(err)
	if last := jobAt(c, reply.Job).Last().No; no != uint32(last) {
		t.Errorf("of attempt %d, not %d: %q", no, last, text)
	}
}

// readAll reads a job's latest log.
func readAll(ctx context.Context, cl *client.Client, job uint64) (attempt uint32, text string, err error) {
	err = cl.Tail(ctx, &pb.ReadLogRequest{Job: job}, func(d *pb.LogData) error {
		attempt, text = d.Attempt, text+string(d.Data)
		return nil
	})
	return attempt, text, err
}

// Two nodes are replaced, one after the other: every log still reads, on every
// node.
func TestReplacedNodesGetTheLogs(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	ledger := runWorkload(t, c, 40, func() {})
	for _, n := range c.Followers() {
		n.Stop()
		n.Wipe()
		n.Start()
		c.Wait(n.Name+" to vote again", func() bool { return countVoters(c) == 3 && n.Server.Store().Node().Status().Ready })
		c.Wait("every log to be on a majority of the members", func() bool { return allHeld(c, ledger) })
	}
	ledger.Verify(c.Admin)
}

// allHeld reports whether each log is held by two current members.
func allHeld(c *Cluster, l *Ledger) bool {
	var members []string
	for _, m := range c.Leader().Server.Store().Node().Members() {
		members = append(members, string(m.ID))
	}
	held := true
	c.Leader().Server.Store().View(func(st *fsm.State) {
		for _, id := range l.Jobs() {
			job, err := st.Job(fsm.JobID(id))
			if err != nil || job.Last() == nil || job.Last().Log == nil {
				held = false
				return
			}
			live := 0
			for _, h := range job.Last().Log.Holders {
				if slices.Contains(members, h) {
					live++
				}
			}
			held = held && live >= 2
		}
	})
	return held
}
