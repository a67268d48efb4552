//go:build linux

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/testsupport/jobdirtest"
)

// workerUserTimeout is the TCP_USER_TIMEOUT that package session sets.
const workerUserTimeout = 20 * time.Second

// worker is a worker's computer.
type worker struct {
	*host
	level  *clusterLevel
	dir    string
	lives  int
	proc   *endpoint // nil: down
	daemon *workerd.Worker

	access     workerAccess
	isRevoked  bool      // an operator has asked to revoke access
	readmitted time.Time // when it last got another capability; zero: never

	git            gitAccess
	unready        atomic.Bool // its executor takes no jobs
	uploadStalls   int
	uploadsResumed time.Time
	isolations     int
	silenced       time.Time // when it was last killed, frozen or isolated
}

// isSilenced reports whether nothing that the worker sends now can reach a node.
func (k *worker) isSilenced() bool {
	return k.proc == nil || k.proc.frozen.isShut() || k.isolations > 0
}

func (l *clusterLevel) addWorker(name string) {
	k := &worker{host: l.addOutsider(name, workerUserTimeout), level: l, access: l.takeWorkerAccess(), dir: filepath.Join(l.w.dir, name+"-0")}
	l.workers = append(l.workers, k)
	k.start()
}

// start starts a process, unless one runs.
func (k *worker) start() {
	if k.proc != nil {
		return
	}
	l, w := k.level, k.level.w
	proc, dir := w.net.boot(k.host), k.dir
	l.endpoints.Store(k.name, proc)
	c := workerd.Default()
	c.Connect, c.Name, c.Pool, c.Slots = k.access.secret.Reveal(), k.name, poolName, workerSlots
	c.StateDir, c.MetricsListen, c.MinFree = dir, "", 0
	if os.Getuid() == 0 {
		c.JobUser = "nobody"
	}
	c.Version = filepath.Base(dir) // tells the workers' clients for files apart
	l.endpoints.Store(filesAgent+c.Version, proc)
	must(c.Complete())
	daemon, err := workerd.Open(c, func(env workerd.Env) (map[string]executor.Executor, error) {
		area, err := jobdirtest.Open(env.WorkDir)
		b := builder{account: l.builds, visits: l.visits, git: &k.git, unready: &k.unready, on: proc, area: area, grace: w.cancelGrace()}
		return map[string]executor.Executor{"command": b}, err
	}, newLogger(w.record, proc, func(message string, args []any) {
		w.after(0, func() { l.observeWorker(proc, message, args) })
		if message == "connected" {
			l.builds.noteSession(proc.host)
		}
	}))
	if err != nil {
		w.abort("worker-exits", "%s: %v", k.name, err)
	}
	k.proc, k.daemon = proc, daemon
	go func() {
		err := daemon.Run(context.Background())
		w.after(0, func() {
			if k.proc == proc {
				if _, isRefused := errors.AsType[*workerd.RefusedError](err); !isRefused || !k.isRevoked {
					w.abort("worker-exits", "%s: %v", k.name, err)
				}
				k.kill()
			}
			must(os.RemoveAll(dir))
		})
	}()
}

// kill works like that of a machine. Of the work directory, the next process gets only the packed artifacts, and so no caches.
func (k *worker) kill() {
	k.lives++
	old := k.dir
	k.dir = filepath.Join(k.level.w.dir, fmt.Sprint(k.name, "-", k.lives))
	copyAtRest(old, k.dir)
	copyPackedArtifacts(old+workSuffix, k.dir+workSuffix)
	k.proc.die()
	k.daemon.Stop()
	k.proc = nil
	k.silenced = time.Now()
}

// workSuffix makes the name of a worker's work directory from that of its state directory.
const workSuffix = "-work"

func copyPackedArtifacts(oldWorkDir, newWorkDir string) {
	packed := jobdirtest.PackedArtifactsDir(newWorkDir)
	for _, dir := range []string{newWorkDir, filepath.Dir(packed)} {
		must(owndir.Layout{Mode: 0o755}.Claim(dir))
	}
	copyAtRest(jobdirtest.PackedArtifactsDir(oldWorkDir), packed)
}

// pickWorker returns the worker that a fault hits, and chooses one if the fault has none yet.
func (f *activeFault) pickWorker() *worker {
	if f.worker == nil {
		f.worker = pick(f.dice, f.w.level.(*clusterLevel).workers...)
	}
	return f.worker
}

// onWorker returns the begin of a fault that hits a running worker.
func onWorker(begin func(*world, *worker) (undo func())) func(*activeFault) func() {
	return func(f *activeFault) func() {
		k := f.pickWorker()
		if k.proc == nil {
			return f.skip()
		}
		f.title = f.kind.name + " " + k.name
		return begin(f.w, k)
	}
}

func killWorker(_ *world, k *worker) func() {
	k.kill()
	return k.start
}

func cutWorkerPower(w *world, k *worker) func() {
	w.net.powerOff(k.host)
	return killWorker(w, k)
}

func freezeWorker(_ *world, k *worker) func() {
	k.silenced = time.Now()
	return k.proc.freeze()
}

func isolateWorker(w *world, k *worker) func() {
	heal := w.net.drop(bothWays([]*host{k.host}, w.hostsExcept(nil, false)))
	k.silenced = time.Now()
	k.isolations++
	return func() {
		k.isolations--
		heal()
	}
}

func resetWorkerConnections(w *world, k *worker) func() {
	w.net.forgetConns(k.host, 1, true)
	return nil
}
