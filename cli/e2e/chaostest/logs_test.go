//go:build linux

package chaostest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// loseGrants freezes a worker while it is granted jobs, and kills it after their leases have expired.
func (s injection) loseGrants() {
	defer s.recordDeath(time.Now(), false)
	s.Must(s.workers[s.worker].Signal(syscall.SIGSTOP))
	for range 4 {
		s.load.submit(s.AdminClient, 1, "")
	}
	s.waitForLeaseExpiry()
	s.workers[s.worker].Kill()
	s.startWorker(s.worker)
}

const (
	longLog = 16 << 20 // bytes; more than the buffers on the way to a client can hold
	// longOutage is longer than a client waits for the rest of a log from a working cluster.
	longOutage = 17 * time.Second
)

// stalledFollower reads nothing until resume is closed.
type stalledFollower struct {
	follower
	stalled func()
	resume  <-chan struct{}
}

func (f stalledFollower) Log(d *pb.LogData) error {
	f.stalled()
	<-f.resume
	return f.follower.Log(d)
}

// interruptFollower kills all nodes while a client has read only the beginning of a finished job's log.
func (s injection) interruptFollower() {
	// Pause the submitters, so that no lease has to survive the outage.
	s.load.submitting.Lock()
	defer s.load.submitting.Unlock()
	argv := []string{"head", "-c", fmt.Sprint(longLog), "/dev/urandom"}
	r, err := s.AdminClient.Submit(s.t.Context(), &pb.SubmitRequest{
		Pool:   "p",
		Client: "ci",
		Spec:   &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}}},
	})
	s.Must(err)
	s.waitFor(func() error {
		if lastAttempt(s.waitForJob(r.Job)).GetLog() == nil {
			return fmt.Errorf("the log of job %d is not complete", r.Job)
		}
		return nil
	})
	reading, stalled := context.WithCancel(s.t.Context())
	outage, resume := context.WithCancel(s.t.Context())
	defer resume()
	logs, cl := follower{}, s.dial(testTimeout, s.Addresses()...)
	var following sync.WaitGroup
	following.Go(func() {
		defer stalled()
		_, err = cl.Follow(s.t.Context(), &pb.WatchRequest{Id: r.Job}, stalledFollower{logs, stalled, outage.Done()})
	})
	testenv.Receive(s.t, reading.Done())
	for _, n := range s.Nodes {
		n.Process.Kill()
	}
	resume()
	s.length = longOutage
	s.holdFault()
	for _, n := range s.Nodes {
		s.startNode(n)
	}
	following.Wait()
	if got := len(logs[lastAttempt(s.waitForJob(r.Job)).Number]); err != nil || got < longLog {
		s.abandonedLogs = append(s.abandonedLogs, fmt.Sprintf("job %d after %d bytes: %v", r.Job, got, err))
	}
}

// checkLogsComplete checks that the log of every attempt is complete by the deadline.
func (v *verdict) checkLogsComplete(j *pb.Job, deadline time.Time) {
	isOpen := func(a *pb.Attempt) bool {
		diskLost := slices.ContainsFunc(v.w.deaths, func(d death) bool { return d.diskLost && d.overlapsAttempt(a) })
		return a.Log == nil && !diskLost && !(v.w.stopped[j.Id] && a.Number == 1)
	}
	for tick := time.Tick(100 * time.Millisecond); slices.ContainsFunc(j.GetAttempts(), isOpen); j = v.w.waitForJob(j.Id) {
		if (<-tick).After(deadline) {
			v.recordViolation(logOpen, "job %d: %v", j.Id, j.Attempts)
			return
		}
	}
}
