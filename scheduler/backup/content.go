package backup

import (
	"bytes"
	"io"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Inspect reads a whole file, and returns its header with a summary of its content.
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

// Loss counts the jobs and logs that one state has and another lacks.
type Loss struct{ Jobs, Logs, LogBytes int64 }

// Compare counts what is lost if next replaces now.
func Compare(now, next *fsm.State) (lost Loss) {
	for j := range now.AllJobs() {
		kept, err := next.Job(j.ID)
		// compare the time too: another cluster uses the same job ids
		same := err == nil && kept.Submitted == j.Submitted
		if !same {
			lost.Jobs++
		}
		for i := range j.Attempts {
			log := j.Attempts[i].Log
			if log == nil || log.Expired {
				continue
			}
			if same {
				if a, ok := kept.Attempt(j.Attempts[i].No); ok && (a.Log == nil || bytes.Equal(a.Log.Sha256, log.Sha256)) {
					continue
				}
			}
			lost.Logs++
			lost.LogBytes += log.Bytes
		}
	}
	return lost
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
