//go:build linux

package chaostest

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/proto/pb"
)

// restoreSnapshot restores a snapshot over the running cluster. That discards all changes since the snapshot,
// so the suite makes those changes itself and knows exactly what to expect: three builds are stopped and
// rerun, a waiting job runs, and a later job is stopped and forgotten. Readers and followers keep running.
func (s injection) restoreSnapshot() {
	l := s.load
	l.submitting.Lock()
	defer l.submitting.Unlock()
	l.waitUntilIdle()

	gate, err := os.Create(s.Dir + "/account/gate")
	s.Must(err)
	defer gate.Close()
	s.Must(gate.Chmod(0o644))
	for _, key := range []string{"", "", "restore"} {
		id := l.submitAndFollow(key)
		s.waitUntilAtGate(id)
		s.stopped[id] = true
	}
	l.submitAndFollow("restore") // this job waits for the concurrency key
	s.runWeirUntilDone("snapshot save restore.snap")
	later, err := s.AdminClient.Submit(s.t.Context(), l.submitRequest(0, ""))
	s.Must(err)
	s.waitUntilAtGate(later.Job)
	s.forgotten[later.Job] = true
	s.Must(os.Remove(gate.Name()))

	// Check whether the restore took effect before each try: a restore whose reply was lost must
	// not be repeated.
	s.waitFor(func() error {
		_, err := s.AdminClient.Jobs().GetJob(s.t.Context(), &pb.GetJobRequest{Id: later.Job})
		if isUnknownJob(err) {
			return nil
		}
		if err == nil {
			err = s.tryWeir("snapshot restore --yes restore.snap")
		}
		return fmt.Errorf("job %d is not forgotten: %v", later.Job, err)
	})
	s.waitFor(func() error {
		if err := syscall.Flock(int(gate.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			return fmt.Errorf("a build from before the restore still runs: %w", err)
		}
		return nil
	})
}

func (w *world) waitUntilAtGate(job uint64) {
	w.waitFor(func() error {
		account, err := os.ReadFile(w.Dir + "/account/runs")
		if !strings.Contains(string(account), fmt.Sprintf("\n%d 1 waits ", job)) {
			return fmt.Errorf("job %d has not reached the gate: %v", job, err)
		}
		return nil
	})
}

// submitAndFollow submits a job, and follows it in the background.
func (l *load) submitAndFollow(key string) uint64 {
	id, ok := l.submit(l.AdminClient, 0, key)
	if !ok {
		l.t.FailNow()
	}
	l.clients.Go(func() { l.follow(l.AdminClient, id) })
	return id
}

// waitUntilIdle waits until all jobs have finished. The caller must hold off the submitters.
func (l *load) waitUntilIdle() {
	for ; l.finishedCount < len(l.jobs); l.finishedCount++ {
		l.waitForJob(l.jobs[l.finishedCount])
	}
}
