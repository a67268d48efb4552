package diskspace

import (
	"context"
	"io"
	"testing"
	"time"
)

// failForSpace does what a worker does when a build has failed on dir's full disk. It reports whether
// the build would be repeated.
func failForSpace(ctx context.Context, w *Watch, dir string) bool {
	_, _ = io.WriteString(w.ScanOutput(io.Discard), "No space left on device") // io.Discard never fails
	w.MakeRoom(ctx, w.FindFullDisk(&FullError{Dir: dir, Err: io.ErrShortWrite}))
	return w.HasCausedFailure()
}

// fillDisk runs a build that fills the disk of a store for some time, and then fails. meanwhile is called just
// before that. It reports whether the build would be repeated, and whether it has tried the last resort.
func (m *machine) fillDisk(s *fakeStore, d time.Duration, meanwhile func()) (isRepeated, hasTriedLastResort bool) {
	m.pass(time.Second)
	build := m.pruner.StartWatch(s.dir)
	defer build.Stop()
	build.SetLastResort(func(string, time.Time) (bool, error) {
		hasTriedLastResort = true
		return false, nil
	})
	var written Amount
	for end := time.Now().Add(d); time.Now().Before(end); m.pass(100 * time.Millisecond) {
		m.update(func() {
			m.running = 1
			written = written.Plus(s.disk.write(share(100, 0)))
		})
	}
	m.update(meanwhile)
	isRepeated = failForSpace(m.Context(), build, s.dir)
	m.update(func() {
		s.disk.release(written)
		m.running = 0
	})
	return isRepeated, hasTriedLastResort
}

// forEachRemover runs a test in which spare data is removed while a build runs, and one in which that happens after its
// failure. fillDisk is machine.fillDisk, with one new item of spare data.
func forEachRemover(t *testing.T, spare Spare, test func(t *testing.T, fillDisk func() (isRepeated, hasTriedLastResort bool))) {
	for name, isEarly := range map[string]bool{"during the build": true, "after the failure": false} {
		t.Run(name, func(t *testing.T) {
			runOnMachine(t, func(m *machine) {
				results, spares := m.addCache("a/results", 10), m.addSpare(spare)
				m.startPruner()
				test(m.T, func() (bool, bool) {
					m.update(func() {
						spares.addItems(1, share(1, 0), 0)
						spares.items[0].isInUse = !isEarly
					})
					defer m.wantItems(spares, 0)
					return m.fillDisk(results, 2*time.Second, func() {
						for _, it := range spares.items {
							it.isInUse = false
						}
					})
				})
			})
		})
	}
}

func TestCheckoutsEarnNoRepeat(t *testing.T) {
	checkouts := Spare{Dir: "a/checkouts", MinFree: share(4, 0).Bytes, EarnsNoRepeat: true}
	forEachRemover(t, checkouts, func(t *testing.T, fillDisk func() (bool, bool)) {
		if isRepeated, hasTriedLastResort := fillDisk(); isRepeated || !hasTriedLastResort {
			t.Errorf("repeated: %v; last resort: %v", isRepeated, hasTriedLastResort)
		}
	})
}

func TestCachesOfBranchesHideTheLastResortOnlyOnce(t *testing.T) {
	branches := Spare{Dir: "a/branches", MinFree: share(4, 0).Bytes}
	forEachRemover(t, branches, func(t *testing.T, fillDisk func() (bool, bool)) {
		for attempt := 1; attempt <= 3; attempt++ {
			if isRepeated, hasTriedLastResort := fillDisk(); !isRepeated || hasTriedLastResort != (attempt > 1) {
				t.Errorf("attempt %d: repeated: %v; last resort: %v", attempt, isRepeated, hasTriedLastResort)
			}
		}
	})
}

func TestOldResultsEarnARepeatBesideACheckout(t *testing.T) {
	runOnMachine(t, func(m *machine) {
		results := m.addCache("a/results", 10)
		results.addItems(1, share(1, 0), day)
		checkouts := m.addSpare(Spare{Dir: "a/checkouts", MinFree: share(4, 0).Bytes, EarnsNoRepeat: true})
		checkouts.addItems(1, share(3, 0), 0)
		if isRepeated, hasTriedLastResort := m.fillDisk(results, time.Second, func() {}); !isRepeated || hasTriedLastResort {
			m.Errorf("repeated: %v; last resort: %v", isRepeated, hasTriedLastResort)
		}
	})
}

// The pruner removes all or most of the caches before a slow build fails, so the failure cannot measure their room.
func TestRoomOfAnEmptyingIsLearntFromLaterBuilds(t *testing.T) {
	t.Run("the pruner has removed all, on a disk of other files", func(t *testing.T) {
		runOnMachine(t, func(m *machine) {
			results := m.addCache("a/results", 10)
			results.disk.write(share(60, 0))
			results.addItems(25, share(1, 0), day)
			m.startPruner()
			m.fillDisk(results, time.Minute, func() {})
			m.update(func() { results.addItems(5, share(1, 0), 0) })
			m.fillDisk(results, time.Minute, func() {})
			m.wantItems(results, 5)
		})
	})
	t.Run("the pruner has removed most", func(t *testing.T) {
		runOnMachine(t, func(m *machine) {
			results := m.addCache("a/results", 10)
			results.addItems(85, share(1, 0), day)
			m.startPruner()
			m.fillDisk(results, time.Minute, func() { results.disk.release(share(1, 0)); results.addItems(1, share(1, 0), day) })
			m.pruner.StartWatch(results.dir).Stop()

			m.update(func() { results.addItems(80, share(1, 0), 0) })
			ordinary := m.pruner.StartWatch(results.dir)
			defer ordinary.Stop()
			m.update(func() {
				m.running = 1
				results.disk.write(share(15, 0))
			})
			m.pass(2 * time.Second)
			m.wantReady()
		})
	})
}
