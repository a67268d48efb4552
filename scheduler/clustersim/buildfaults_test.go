//go:build linux

package clustersim

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/testsupport/jobdirtest"
)

// These faults leave a worker's session alone, and hit what its builds need.

// gitAccess counts the faults between a worker and the imitated git server.
type gitAccess struct{ outages, lockouts atomic.Int32 }

func (g *gitAccess) answer() jobdirtest.Answer {
	switch {
	case g.outages.Load() > 0:
		return jobdirtest.Unavailable
	case g.lockouts.Load() > 0:
		return jobdirtest.NoAccess
	}
	return jobdirtest.Served
}

func raiseUntilEnd(faults *atomic.Int32) (undo func()) {
	faults.Add(1)
	return func() { faults.Add(-1) }
}

func cutWorkerFromGit(_ *world, k *worker) func() { return raiseUntilEnd(&k.git.outages) }
func lockWorkerOut(_ *world, k *worker) func()    { return raiseUntilEnd(&k.git.lockouts) }

// stopGitServer makes the git server unavailable to all workers, so that a move does not help.
func stopGitServer(f *activeFault) func() {
	f.title = f.kind.name
	var undos []func()
	for _, k := range f.w.level.(*clusterLevel).workers {
		undos = append(undos, cutWorkerFromGit(f.w, k))
	}
	return func() {
		for _, undo := range undos {
			undo()
		}
	}
}

// fetchSource asks the git server, and keeps the account of the visit.
func (b builder) fetchSource(ctx context.Context, task executor.Task, out io.Writer) error {
	return jobdirtest.Fetch(ctx, out, func() jobdirtest.Answer {
		answer := b.git.answer()
		b.visits.changeVisit(task.Lease, func(v *visit) {
			v.hasLackedAccess = answer == jobdirtest.NoAccess
			if answer != jobdirtest.Unavailable {
				v.awaitsServerSince = time.Time{}
			} else if v.awaitsServerSince.IsZero() {
				v.awaitsServerSince = time.Now()
			}
		})
		if answer == jobdirtest.NoAccess {
			b.account.record.count("lacks-of-access")
		}
		return answer
	})
}

// stallUploads holds back the files that a worker sends. Its requests and its logs still pass.
func stallUploads(w *world, k *worker) func() {
	resume := w.net.drop(func(p packet) bool {
		return p.from == k.host && p.conn != nil && p.conn.carriesFiles && p.size > smallPacket
	})
	k.uploadStalls++
	return func() {
		k.uploadStalls--
		k.uploadsResumed = time.Now()
		resume()
	}
}

// dialForFiles is Dial for a worker's transfers of files.
func (e *endpoint) dialForFiles(ctx context.Context, address string) (net.Conn, error) {
	opened, err := e.Dial(ctx, address)
	if err == nil {
		e.net.mu.Lock()
		defer e.net.mu.Unlock()
		opened.(*conn).carriesFiles = true
	}
	return opened, err
}
