package backup

import (
	"io"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Inspect reads a whole file, and returns its header and what is in it.
func Inspect(r io.Reader) (*pb.SnapshotFile, error) {
	header, _, err := Load(r)
	return header, err
}

// Load is like Inspect, and also returns the state.
func Load(r io.Reader) (*pb.SnapshotFile, *fsm.State, error) {
	f, err := Open(r)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	s, err := f.State()
	if err != nil {
		return nil, nil, err
	}
	f.Header.Content = Content(s)
	return f.Header, s, nil
}

// Content counts what is in a state.
func Content(s *fsm.State) *pb.SnapshotContent {
	c := new(pb.SnapshotContent)
	for p := range s.Pools() {
		c.Pools++
		c.JobsQueued += int64(p.Queued)
		c.JobsInBackOff += int64(p.Backoff)
		c.JobsRunning += int64(p.Running)
		c.Workers += int64(p.Workers)
	}
	for range s.Clients() {
		c.Clients++
	}
	for cp := range s.Capabilities() {
		if cp.Revoked == 0 {
			c.Capabilities++
		}
	}
	for j := range s.AllJobs() {
		if j.State == pb.JobState_JOB_STATE_SETTLED {
			c.JobsFinished++
		}
		for i := range j.Attempts {
			if log := j.Attempts[i].Log; log != nil && !log.Expired {
				c.Logs++
				c.LogBytes += log.Bytes
			}
		}
	}
	return c
}
