//go:build linux

package dev

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// viewer prints the build's log and records when each part arrives. It also keeps the worker's own
// copy of the log for comparison.
type viewer struct {
	demo        *demo
	job         uint64
	halfwayText string
	halfway     chan struct{} // closed when the log has halfwayText
	finished    chan struct{} // closed when the build is finished

	mu           sync.Mutex
	log          bytes.Buffer
	arrived      []time.Time
	printed      int // how many bytes of log have been printed
	halfwayOnce  sync.Once
	runningOnce  sync.Once
	finishedOnce sync.Once
	spoolLink    string // a hard link to the worker's spool file
	linkErr      error
}

func newViewer(d *demo, job uint64, halfwayText string) *viewer {
	return &viewer{demo: d, job: job, halfwayText: halfwayText, halfway: make(chan struct{}), finished: make(chan struct{})}
}

// printStep prints a message between the lines of the log.
func (v *viewer) printStep(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.demo.printStep(format, args...)
}

// Event implements client.Follower.
func (v *viewer) Event(e *pb.JobEvent) error {
	switch e.Job.State {
	case pb.JobState_JOB_STATE_SETTLED:
		v.finishedOnce.Do(func() { close(v.finished) })
	case pb.JobState_JOB_STATE_RUNNING:
		v.runningOnce.Do(func() {
			v.printStep("job %d is running on %s", e.Job.Id, e.Job.Attempts[0].Worker)
		})
	default:
		v.printStep("job %d is waiting: %s", e.Job.Id, e.Why)
	}
	return nil
}

// Log implements client.Follower.
func (v *viewer) Log(d *pb.LogData) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.spoolLink == "" && v.linkErr == nil && len(d.Data) > 0 {
		v.spoolLink, v.linkErr = v.demo.linkSpoolFile(v.job)
	}
	if len(d.Data) > 0 {
		v.arrived = append(v.arrived, time.Now())
	}
	v.log.Write(d.Data)
	if bytes.Contains(v.log.Bytes(), []byte(v.halfwayText)) {
		v.halfwayOnce.Do(func() { close(v.halfway) })
	}
	return v.printWholeLines()
}

// screenColumns is the width that the demo's output fits.
const screenColumns = 80

// printWholeLines prints the new lines of the log. An unfinished line waits, so that no message can split it.
func (v *viewer) printWholeLines() error {
	end := bytes.LastIndexByte(v.log.Bytes(), '\n') + 1
	lines := string(v.log.Bytes()[v.printed:end])
	v.printed = end
	_, err := io.WriteString(v.demo.Out, ui.WrapMessage(lines, screenColumns))
	return err
}

// longestPauseAround returns the longest gap between parts of the log that overlaps the five
// seconds after moment.
func (v *viewer) longestPauseAround(moment time.Time) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	longest := time.Duration(0)
	for i := 1; i < len(v.arrived); i++ {
		if v.arrived[i].After(moment) && v.arrived[i-1].Before(moment.Add(5*time.Second)) {
			longest = max(longest, v.arrived[i].Sub(v.arrived[i-1]))
		}
	}
	return longest
}

// linkSpoolFile makes a hard link to the worker's log file and returns the link's path. The link is
// needed because the worker deletes its file once the cluster has the log.
func (d *demo) linkSpoolFile(job uint64) (string, error) {
	found, err := filepath.Glob(filepath.Join(d.Dir, "w[12]", "state", "spool", fmt.Sprintf("*-%d-*.open", job)))
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("find the worker's own log: %d files, %v", len(found), err)
	}
	kept := filepath.Join(d.Dir, "worker-copy.log")
	return kept, os.Link(found[0], kept)
}

// compareWithSpool compares the log from the cluster with the worker's.
func (v *viewer) compareWithSpool() (same bool, size int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.linkErr != nil {
		return false, v.log.Len(), v.linkErr
	}
	own, err := os.ReadFile(v.spoolLink)
	if err != nil {
		return false, v.log.Len(), fmt.Errorf("read the worker's own log: %w", err)
	}
	return bytes.Equal(own, v.log.Bytes()), v.log.Len(), nil
}
