//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const poolName = "bench"

// benchCluster is a cluster with a pool, a worker capability and a client.
type benchCluster struct {
	*local.Cluster
	admin     *client.Client
	submit    capability.Capability
	workerCap string // workerCap and submitCap are paths of capability files
	submitCap string
}

// startCluster starts a cluster for one section of the benchmark.
func (b *bench) startCluster(ctx context.Context, name string, c local.Config, pool *pb.PoolConfig) (*benchCluster, error) {
	dir, err := b.makeDir(name)
	if err != nil {
		return nil, err
	}
	c.Dir = dir
	c.Binary = b.Binary
	c.Flags = append(c.Flags, "--log-level", "warn")
	cluster, err := local.Start(ctx, c)
	if err != nil {
		return nil, err
	}
	r := &benchCluster{Cluster: cluster, workerCap: filepath.Join(dir, "worker.cap"), submitCap: filepath.Join(dir, "submit.cap")}
	if err := r.setUp(ctx, pool); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

func (bc *benchCluster) close() error {
	if bc.admin != nil {
		bc.admin.Close()
	}
	return bc.Cluster.Close()
}

func (bc *benchCluster) setUp(ctx context.Context, pool *pb.PoolConfig) (err error) {
	if bc.admin, err = bc.Client(bc.Admin, client.Options{RetryFor: 30 * time.Second}); err != nil {
		return err
	}
	workerToken := capability.NewToken()
	made, err := bc.admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{
		Name:              poolName,
		Config:            pool,
		WorkerTokenSha256: client.TokenHash(workerToken),
	})
	if err != nil {
		return err
	}
	if bc.submit, err = bc.addClient(ctx, "load"); err != nil {
		return err
	}
	worker, err := client.Assemble(made.Worker, workerToken)
	if err != nil {
		return err
	}
	return errors.Join(worker.Save(bc.workerCap), bc.submit.Save(bc.submitCap))
}

func (bc *benchCluster) addClient(ctx context.Context, name string) (capability.Capability, error) {
	token := capability.NewToken()
	added, err := bc.admin.Admin().AddClient(ctx, &pb.AddClientRequest{
		Name:        name,
		Rate:        proto.Float64(100),
		TokenSha256: client.TokenHash(token),
	})
	if err != nil {
		return capability.Capability{}, err
	}
	return client.Assemble(added, token)
}

// newClient adds a client to the cluster, and connects as that client.
func (bc *benchCluster) newClient(ctx context.Context, name string) (*client.Client, error) {
	c, err := bc.addClient(ctx, name)
	if err != nil {
		return nil, err
	}
	return bc.Client(c, client.Options{RetryFor: time.Minute})
}

// waitWorkers waits until n workers are connected.
func (bc *benchCluster) waitWorkers(ctx context.Context, n int32) error {
	return pollUntil(ctx, fmt.Sprintf("%d workers to connect", n), func() (bool, error) {
		p, err := bc.admin.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: poolName})
		return p.GetWorkersConnected() >= n, err
	})
}

// waitReady waits until all nodes are up to date.
func (bc *benchCluster) waitReady(ctx context.Context) error {
	return pollUntil(ctx, "all nodes to be ready", func() (bool, error) {
		for _, n := range bc.admin.Survey(ctx) {
			if !n.Status.GetReady() {
				return false, n.Err
			}
		}
		return true, nil
	})
}

// highestTerm returns the highest Raft term of the nodes. Each election raises it.
func (bc *benchCluster) highestTerm(ctx context.Context) (highest int) {
	for _, n := range bc.admin.Survey(ctx) {
		highest = max(highest, int(n.Status.GetTerm()))
	}
	return highest
}

// pollUntil waits up to a minute for a condition. It reports errors only if the time runs out.
func pollUntil(ctx context.Context, what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		ok, err := done()
		if ok && err == nil {
			return nil
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return errors.Join(fmt.Errorf("wait for %s: %w", what, ctx.Err()), err)
		}
	}
}
