//go:build linux

package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
)

// OCluster is the build cluster that weir replaces. The gateway speaks its protocol, so that its programs can
// use a weir cluster. One of OCluster's workers registers there and gets a queue object, from which it pops
// its jobs. For each such queue, the bridge runs a weir worker in this process. That weir worker takes jobs
// from the cluster like any other, but hands them to the queue instead of running them.

// Config holds a bridge's settings.
type Config struct {
	Home      capability.Capability // the gateway's own, to look up workers
	Key       identity.Key          // the gateway's key
	StateDir  string                // each worker has a directory below it
	Kinds     []string              // job kinds, as named by package jobkind
	Version   string
	HTTPProxy string // for connections to the cluster; see client.Options
	Logger    hclog.Logger
}

// CheckKind returns an error if kind, a value for Config.Kinds, is not a kind of job that
// OCluster's workers can build.
func CheckKind(kind string) error {
	name, isCustom := strings.CutPrefix(kind, jobkind.Custom(""))
	switch err := fsm.ValidateName("kind of job", name); {
	case kind == "docker", kind == "obuilder":
		return nil
	case isCustom && err != nil:
		return fmt.Errorf("%w; list each custom kind by its name", err)
	case isCustom:
		return nil
	case err != nil || kind == "custom":
		name = "KIND"
	}
	return fmt.Errorf("use docker, obuilder or %s", jobkind.Custom(name))
}

// Bridge runs a weir worker for each connected OCluster worker.
type Bridge struct {
	Config
	running sync.WaitGroup

	mu      sync.Mutex
	workers map[string]*queue // by pool and name; an entry stays until its weir worker has stopped
}

// New returns a bridge.
func New(c Config) *Bridge { return &Bridge{Config: c, workers: map[string]*queue{}} }

// Wait blocks until all weir workers have stopped. Each stops when its connection ends.
func (b *Bridge) Wait() { b.running.Wait() }

// DisconnectIdle ends the connections of the workers that run no job, so that they can try another gateway.
func (b *Bridge) DisconnectIdle(why error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.workers {
		if q.isIdle() {
			q.conn.Break(why)
		}
	}
}

// Serve returns the object that workers of a pool register with.
// card, here and below, is the weir capability for that pool's workers.
func (b *Bridge) Serve(card capability.Capability, conn *vat.Conn) (vat.Object, error) {
	if card.Param(capability.ParamPool) == "" {
		return nil, errors.New("the capability names no pool")
	}
	return &registration{bridge: b, workerCap: card, conn: conn}, nil
}

// registration implements OCluster's Registration interface for one pool.
type registration struct {
	bridge    *Bridge
	workerCap capability.Capability
	conn      *vat.Conn
}

// Released implements vat.Object.
func (r *registration) Released() {}

// Call implements vat.Object.
// The only method is register. Its parameters are the worker's name (pointer 0), its Worker object (pointer 1)
// and its number of slots. The result is the worker's queue.
func (r *registration) Call(c *vat.Call) vat.Work {
	if c.Interface != schema.Registration || c.Method != schema.Register {
		return vat.NoMethod(c)
	}
	q := &queue{
		bridge: r.bridge, conn: r.conn, worker: c.Capability(c.Params.Pointer(1)), name: c.Params.Pointer(0).Text(),
		pool: r.workerCap.Param(capability.ParamPool), active: true, requests: make(chan *jobRequest), ended: make(chan struct{}),
		slots: int(int32(c.Params.Uint32(0))), countsChangedAt: time.Now(),
	}
	if q.worker == nil {
		return vat.Done(vat.Payload{}, errors.New("the registration has no worker object"))
	}
	return func(ctx context.Context) (vat.Payload, error) {
		if err := q.startWorker(ctx, r.workerCap); err != nil {
			q.worker.Release()
			r.bridge.Logger.Warn("worker refused", "pool", q.pool, "name", q.name, "why", err)
			if full := r.bridge.CheckDisk(); full != nil { // the worker would try again on this connection
				r.conn.Break(full)
			}
			return vat.Payload{}, fmt.Errorf("register worker %s: %w", q.name, err)
		}
		return vat.Payload{Pointers: 1, Objects: []vat.Object{q}, Fill: func(b capnp.Builder) { b.SetCapability(0, 0) }}, nil
	}
}

// checkAdmission rejects invalid names and unknown capabilities before the worker gets a directory.
func (q *queue) checkAdmission(ctx context.Context, card capability.Capability) error {
	if err := cmp.Or(fsm.ValidateName("pool", q.pool), fsm.ValidateName("worker", q.name)); err != nil {
		return err
	}
	cl, err := q.bridge.dialCluster(card)
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err := cl.Members().Status(ctx, &pb.StatusRequest{}); err != nil {
		return q.handleClusterError(err)
	}
	return nil
}

func (b *Bridge) dialCluster(card capability.Capability) (*client.Client, error) {
	return client.New(card, client.Options{RetryFor: time.Minute, Proxy: b.HTTPProxy})
}

// handleClusterError converts an error for a registering worker. If the cluster does not answer, it also
// ends the connection: the worker would try again on the same one, and never reach another gateway.
func (q *queue) handleClusterError(err error) error {
	readable := errors.New(client.Message(err))
	if !client.Refused(err) {
		q.conn.Break(readable)
	}
	return readable
}

// startWorker starts the weir worker.
func (q *queue) startWorker(ctx context.Context, card capability.Capability) error {
	cfg := workerd.Default()
	cfg.Connect = card.Reveal()
	cfg.HTTPProxy = q.bridge.HTTPProxy
	cfg.Name = q.name
	cfg.Slots = q.slots
	cfg.JobUser = "nobody" // no job runs on this machine
	cfg.HealthCheck = 0
	cfg.MetricsListen = ""
	cfg.Version = q.bridge.Version
	// replace the labels of the bridge's own machine
	cfg.Labels = []string{jobkind.OClusterLabel + "=yes", "os=unknown", "arch=unknown"}
	if slices.Contains(q.bridge.Kinds, "obuilder") {
		cfg.Labels = append(cfg.Labels, jobkind.OBuilderLabel+"=yes")
	}
	cfg.Update = q.selfUpdate
	cfg.Page = q.fetchMetricsPage
	// A worker that has hung up is not silent. It keeps its name while its last results are delivered.
	cfg.IsAlive = func(ctx context.Context) bool { return !q.dropIfSilent(ctx) }
	if err := q.checkAdmission(ctx, card); err != nil {
		return err
	}
	cfg.StateDir = filepath.Join(q.bridge.StateDir, q.pool, q.name)
	if err := q.chooseInstanceKey(ctx, &cfg); err != nil {
		return err
	}
	if err := cfg.Complete(); err != nil {
		return err
	}
	if err := q.reserveName(ctx); err != nil {
		return err
	}
	start := func() (*workerd.Worker, error) {
		return workerd.Open(cfg, func(workerd.Env) (map[string]executor.Executor, error) {
			kinds := map[string]executor.Executor{}
			for _, k := range q.bridge.Kinds {
				kinds[k] = runner{q}
			}
			return kinds, nil
		}, q.bridge.Logger.Named(q.name))
	}
	w, err := start()
	if err != nil {
		q.releaseName()
		return err
	}
	var life context.Context
	life, q.stop = context.WithCancel(context.Background())
	q.bridge.running.Go(func() { q.runWorker(life, w, start) })
	return nil
}

// runWorker runs the weir worker until the connection ends, and restarts it after each update.
func (q *queue) runWorker(ctx context.Context, w *workerd.Worker, start func() (*workerd.Worker, error)) {
	defer q.releaseName()
	for {
		q.daemon.Store(w)
		err := w.Run(ctx)
		if err == nil && w.Restart() && ctx.Err() == nil {
			if w, err = start(); err == nil {
				continue
			}
		}
		if ctx.Err() == nil {
			q.conn.Break(errors.Join(errors.New("this worker's session with the cluster has ended"), err))
		}
		return
	}
}
