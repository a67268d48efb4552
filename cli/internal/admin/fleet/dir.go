package fleet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// clusterDir is the directory of weir setup on the operator's machine.
type clusterDir string

const DefaultClusterDir = "weir-cluster"

// findClusterDir returns the directory that the value of --dir stands for. Inside a cluster's directory,
// the default is that directory.
func findClusterDir(flag string) clusterDir {
	const here = clusterDir(".")
	if flag == DefaultClusterDir && hasFile(here.planFile()) && hasFile(here.joinPath("tls", tlsdir.CAFile)) {
		return here
	}
	return clusterDir(flag)
}

func (d clusterDir) joinPath(names ...string) string {
	return filepath.Join(append([]string{string(d)}, names...)...)
}
func (d clusterDir) planFile() string             { return d.joinPath("plan.json") }
func (d clusterDir) adminFile() string            { return d.joinPath("admin.cap") }
func (d clusterDir) workerFile() string           { return d.joinPath("worker.cap") }
func (d clusterDir) nodeFile(n setup.Node) string { return d.joinPath(n.Name + ".setup") }
func (d clusterDir) tlsDir(n setup.Node) string   { return d.joinPath("tls", n.Name) }

// String names the directory in messages.
func (d clusterDir) String() string {
	if d == "." {
		return "this directory"
	}
	return string(d)
}

func (d clusterDir) readPlan() (setup.Plan, error) {
	text, err := osfile.ReadSmall(d.planFile())
	if err != nil {
		return setup.Plan{}, err
	}
	plan, err := setup.ParsePlan(text)
	if err != nil {
		return plan, fmt.Errorf("%s: %w", d.planFile(), err)
	}
	return plan, nil
}

const clusterLockFile = ".lock"

// lockDir locks the directory against other weir setup commands. The lock is held until unlock is
// called or this process ends.
func (d clusterDir) lockDir(ctx context.Context) (unlock func(), err error) {
	unlock, err = osfile.Try(ctx, d.joinPath(clusterLockFile))
	if errors.Is(err, osfile.ErrBusy) {
		err = fmt.Errorf("another weir setup is working with %s: wait until it has ended", d)
	}
	return unlock, err
}

// listPackages returns the paths of the directory's copies of the packages that the plan names.
func (d clusterDir) listPackages(plan setup.Plan) (files []string) {
	for _, name := range plan.Packages {
		files = append(files, d.joinPath("packages", filepath.Base(name)))
	}
	return files
}

// savePackages copies the package files into the directory, for machines that are added later. It
// replaces the plan's list of packages with them, saves the plan, and deletes the copies of
// packages that are no longer listed.
func (d clusterDir) savePackages(plan *setup.Plan, files []string) error {
	earlier := d.listPackages(*plan)
	plan.Packages = nil
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if err := os.MkdirAll(d.joinPath("packages"), 0o700); err != nil {
			return err
		}
		name := filepath.Base(file)
		if err := osfile.WriteFile(d.joinPath("packages", name), content, 0o600, osfile.SoleWriter|osfile.Durable); err != nil {
			return err
		}
		plan.Packages = append(plan.Packages, name)
	}
	if err := d.savePlan(*plan); err != nil {
		return err
	}
	for _, file := range earlier {
		if !slices.Contains(d.listPackages(*plan), file) {
			_ = os.Remove(file) // A leftover package is harmless, because the plan no longer names it.
		}
	}
	return nil
}

// openedCluster is a running cluster with its directory.
type openedCluster struct {
	network
	dir    clusterDir
	plan   setup.Plan
	pins   []mtls.Pin // fingerprints of the cluster's CAs
	unlock func()
}

// openCluster finds and locks the directory of a cluster that is fully set up, and reads its plan.
// Failed calls to the cluster are retried for retryFor. The caller must call Close.
func openCluster(ctx context.Context, e *cmdenv.Env, dirFlag string, retryFor time.Duration) (_ *openedCluster, err error) {
	c := &openedCluster{dir: findClusterDir(dirFlag)}
	if _, err := os.Stat(c.dir.planFile()); errors.Is(err, fs.ErrNotExist) {
		return nil, cmdenv.UsageError("there is no cluster in %s: "+
			"run this command in or beside the directory that weir setup wrote, or name it with --dir\n"+
			"If that directory is lost, `weir setup reclaim` makes a new one", c.dir)
	}
	if c.unlock, err = c.dir.lockDir(ctx); err != nil {
		return nil, cmdenv.UsageError("%w", err)
	}
	defer func() {
		if err != nil {
			c.unlock()
		}
	}()
	if c.plan, err = c.dir.readPlan(); err != nil {
		return nil, cmdenv.UsageError("%w", err)
	}
	admin, err := capability.Load(c.dir.adminFile())
	if err != nil {
		return nil, cmdenv.UsageError("%w; copy the admin capability there, or finish setting up the cluster", err)
	}
	c.pins = admin.Pins()
	// StatusOfNodes uses e.Connect to reach members whose addresses are not in the capability.
	e.Connect = c.dir.adminFile()
	c.network, err = openNetwork(e, c.dir.adminFile(), retryFor)
	return c, err
}

// Close ends the connection, and unlocks the directory.
func (c *openedCluster) Close() {
	if c.admin != nil {
		c.admin.Close()
	}
	c.unlock()
}

// listHosts returns the machines that the cluster or its plan knows. It needs a leader.
func (c *openedCluster) listHosts(ctx context.Context) ([]setup.Host, error) {
	members, err := c.admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	workers, err := c.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the workers: %w", err)
	}
	return c.plan.ListHosts(members.Members, workers.Workers), nil
}
