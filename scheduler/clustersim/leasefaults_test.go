//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// handOverWithBadDisk breaks the leader's disk just as the leader hands over, without a write of its own.
func handOverWithBadDisk(f *activeFault) func() {
	leader := f.w.leader()
	if leader == nil {
		return f.skip()
	}
	f.target, f.title = leader, f.kind.name+" "+leader.name
	node, life := leader.node(), leader.proc.life
	go func() {
		ctx, cancel := context.WithTimeout(life, 10*time.Second)
		defer cancel()
		f.w.note("%s hands over: %v", leader.name, node.Transfer(ctx, ""))
	}()
	return stallDisk(f)
}

// confineWorker lets a worker reach only one node, as behind a site's firewall.
func confineWorker(f *activeFault) func() {
	k := f.pickWorker()
	f.title = fmt.Sprintf("%s reaches only %s", k.name, f.target.name)
	return f.w.net.drop(bothWays([]*host{k.host}, f.w.hostsExcept(f.target, false)))
}

// raceCancellations submits builds that hang, and cancels them within a few commits of each other. The slot or key
// that one frees is granted to the next just as that is cancelled.
func raceCancellations(f *activeFault) func() {
	w, l := f.w, f.w.level.(*clusterLevel)
	f.title = f.kind.name
	hasKey, commit := f.dice.chance(0.5), 2*w.latency+4*w.diskLatency
	for range 4 {
		spec := newHangingSpec(hasKey)
		spec.GetCommand().Argv[0] = (300 * commit).String() // most are cancelled before they start, and so end at once
		l.cancelAfterSubmit(l.submitSpec(spec), f.dice.upTo(20*commit))
	}
	return nil
}

// cancelAfterSubmit cancels a job some time after the cluster has acknowledged it.
func (l *clusterLevel) cancelAfterSubmit(j *job, delay time.Duration) {
	j.onAcknowledged = func() { l.w.after(delay, func() { go l.requestCancellation(j.id) }) }
	if j.id != 0 {
		j.onAcknowledged()
	}
}

// cancelLateSubmits cancels hanging builds whose submits were refused, and then arrived after all; see verifyJobs.
// No client knows these jobs, so nothing else would end them.
func (l *clusterLevel) cancelLateSubmits(state *fsm.State) {
	for stored := range state.Leases(poolName) {
		isLate := slices.ContainsFunc(l.jobs, func(j *job) bool {
			return j.isRefused() && j.request.Key.Id == stored.RequestKey && slices.Contains(j.request.Spec.GetCommand().Argv, hangArgument)
		})
		if isLate && stored.Cancel == nil && !l.builds.isRestoring.Load() {
			go l.requestCancellation(stored.ID)
		}
	}
}

// blockLogs stops the reader of a node's log, and half of the time those of the workers' logs too.
func blockLogs(f *activeFault) func() {
	resumes := []func(){f.target.logReader.shut()}
	if len(f.w.outside) > 0 && f.dice.chance(0.5) {
		f.title += ", also for workers"
		for _, h := range f.w.outside {
			resumes = append(resumes, h.logReader.shut())
		}
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}
