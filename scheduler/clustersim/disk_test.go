//go:build linux

package clustersim

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

// disk is the device of a node's Raft log, term and vote. The files themselves are real.
type disk struct {
	queue    syncs.WaitMutex // a device does one write at a time
	stalled  gate
	slowBy   atomic.Int64 // the longest extra time of a write, as a time.Duration
	failures atomic.Int32 // the number of faults that make most writes fail

	failsAllWrites atomic.Bool
}

// writeToDisk is called before each write, and returns when the device would have done it.
func (p *process) writeToDisk() error {
	w, d := p.machine.w, &p.machine.disk
	if p.isDead() {
		return nil
	}
	p.checkTerm()
	p.awaitThaw()
	d.queue.Lock()
	defer d.queue.Unlock()
	extra := time.Duration(d.slowBy.Load())
	awaitSignal(p.dead, time.Now().Add(w.diskLatency+w.noise.upTo(w.diskLatency)+extra/2+w.noise.upTo(extra/2)))
	d.stalled.pass(p.dead)
	if p.isDead() {
		return nil
	}
	p.checkTerm()
	if p.writesUntilCrash.Load() > 0 && p.writesUntilCrash.Add(-1) == 0 {
		w.after(0, p.crashBeforeWrite)
		<-p.dead
		return nil
	}
	if d.failsAllWrites.Load() {
		return syscall.EIO
	}
	if d.failures.Load() > 0 && w.noise.chance(0.7) {
		return syscall.EIO
	}
	return nil
}

func (p *process) crashBeforeWrite() {
	m := p.machine
	if m.proc == p {
		m.w.say("%s crashes before a write", m.name)
		m.kill()
	}
}

// slowDown makes each write take between half of extra and all of it longer.
func (d *disk) slowDown(extra time.Duration) (undo func()) {
	d.slowBy.Add(int64(extra))
	return func() { d.slowBy.Add(-int64(extra)) }
}

func (d *disk) failWrites() (undo func()) {
	d.failures.Add(1)
	return func() { d.failures.Add(-1) }
}
