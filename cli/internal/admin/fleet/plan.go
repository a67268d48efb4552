package fleet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/seal"
)

// weir setup plan writes the cluster directory on the operator's machine. The directory has the CA, each
// node's keys and set-up file, the workers' capability, and the plan: the cluster's nodes, pool and timing
// profile. No machine is changed. The operator copies the files to the machines, and runs weir setup apply
// there.

type PlanOptions struct {
	Dir, Pool, Profile string
	Teams              TeamsFlag
	Finish             bool
}

// PlanCluster writes the files for the machines of a new cluster.
func PlanCluster(ctx context.Context, e *cmdenv.Env, hosts []string, o PlanOptions) error {
	plan, err := setup.NewPlan(hosts, o.Pool, o.Profile)
	if err != nil {
		return cmdenv.UsageError("%w; see `weir setup plan --help`", err)
	}
	d := findClusterDir(o.Dir)
	if err := d.writeKeysAndNodeFiles(plan); err != nil {
		return err
	}
	if err := restoreWorkerFile(e, d, plan); err != nil {
		return err
	}
	if err := markPlannedPool(e, d, o.Teams); err != nil {
		return err
	}
	warnOfUnknownHosts(ctx, e, plan)
	printNextSteps(e, d, plan, o.Finish)
	if !o.Finish {
		return nil
	}
	return FinishCluster(ctx, e, FinishOptions{Dir: o.Dir, Client: DefaultClient, Wait: time.Hour})
}

// writeKeysAndNodeFiles creates the keys and the nodes' set-up files in a new directory. If the directory
// already has the same plan, it only rewrites the nodes' files.
func (d clusterDir) writeKeysAndNodeFiles(plan setup.Plan) error {
	old, err := d.readPlan()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := d.checkIsEmpty(); err != nil {
			return err
		}
		if err := d.createKeys(plan); err != nil {
			return err
		}
	case err != nil:
		return cmdenv.UsageError("%w", err)
	case !old.Equal(plan):
		return cmdenv.UsageError("%s has the keys of another plan (%s; pool %s; profile %s): "+
			"name a new directory with --dir, or delete this one if no machine uses its files",
			d, strings.Join(old.Addresses(), ", "), old.Pool, old.Profile)
	default:
		plan = old // The saved plan also has the nodes that were added later.
	}
	for _, n := range plan.AllNodes() {
		f, err := d.assembleNodeFile(plan, n)
		if err != nil {
			return err
		}
		if err := mtls.WriteSecret(d.nodeFile(n), setup.Encode(f)); err != nil {
			return err
		}
	}
	return nil
}

// assembleNodeFile builds a node's set-up file from the plan and the node's keys in the directory.
func (d clusterDir) assembleNodeFile(plan setup.Plan, n setup.Node) (setup.NodeFile, error) {
	plan.Workers, plan.Packages = nil, nil // Nodes do not need these parts of the plan.
	f := setup.NodeFile{Plan: plan, Name: n.Name, TLS: map[string]string{}}
	for _, name := range setup.TLSFiles {
		text, err := osfile.ReadSmall(filepath.Join(d.tlsDir(n), name))
		if err != nil {
			return f, cmdenv.UsageError("%w; `weir tls cert create --dir %s --name %s --host %s` writes it", err, d.joinPath("tls"), n.Name, n.Host)
		}
		f.TLS[name] = string(text)
	}
	return f, nil
}

// checkIsEmpty returns an error if the directory contains anything but the files with which weir begins one.
// It is called for a directory without a plan.
func (d clusterDir) checkIsEmpty() error {
	entries, _ := os.ReadDir(string(d)) // A missing directory counts as empty.
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != clusterLockFile && e.Name() != owndir.IgnoreFile }) {
		return cmdenv.UsageError("%s is not empty, and has no plan: name a new directory with --dir", d)
	}
	return nil
}

func hasFile(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// lostWorkerFileAdvice says how to get worker.cap back.
func (d clusterDir) lostWorkerFileAdvice(pool string) string {
	return fmt.Sprintf("%s is missing: copy /etc/weir/worker.cap back from a worker. "+
		"If none has it, delete pool %s if it exists, and move %s away while you run `weir setup plan` again",
		d.workerFile(), pool, d.adminFile())
}

// restoreWorkerFile creates a new worker.cap if the file is missing. If the cluster has been set up
// already, it may know the old capability, so the function only prints advice.
func restoreWorkerFile(e *cmdenv.Env, d clusterDir, plan setup.Plan) error {
	switch {
	case hasFile(d.workerFile()):
		return nil
	case hasFile(d.adminFile()):
		e.PrintStatus("warning: %s", d.lostWorkerFileAdvice(plan.Pool))
		return nil
	}
	return e.ReportSuccess(d.createWorkerFile(plan),
		"warning: %s was missing, and is now a new capability. "+
			"If a worker has the old one, copy its /etc/weir/worker.cap over the new one", d.workerFile())
}

// markPlannedPool applies --teams to worker.cap. It warns if the flag comes too late, because the pool exists.
func markPlannedPool(e *cmdenv.Env, d clusterDir, flag TeamsFlag) error {
	if flag == TeamsNotGiven || !hasFile(d.workerFile()) {
		return nil
	}
	c, err := flag.markNewPoolFile(d.workerFile())
	if hasTeams, _ := capfile.ReadTeamsMark(c); err == nil && hasTeams != (flag == TeamsOn) {
		e.PrintStatus("warning: the pool exists, so %s stays as it is: give --teams=%t to `weir setup apply`", d.workerFile(), flag == TeamsOn)
	}
	return err
}

const caTerm = 10 * 365 * tlsdir.Day

// createKeys makes the CA, the nodes' certificates and the workers' capability. The plan comes last:
// a directory that has one is complete.
func (d clusterDir) createKeys(plan setup.Plan) error {
	if err := tlsdir.CreateCA(d.joinPath("tls"), "weir", caTerm); err != nil {
		return err
	}
	for _, n := range plan.Nodes {
		if err := d.createNodeKeys(n); err != nil {
			return err
		}
	}
	if err := d.createWorkerFile(plan); err != nil {
		return err
	}
	return d.savePlan(plan)
}

func (d clusterDir) savePlan(plan setup.Plan) error {
	return mtls.WriteSecret(d.planFile(), setup.Encode(plan))
}

func certificateRequest(n setup.Node) mtls.Request {
	return mtls.Request{Role: mtls.RoleNode, Name: n.Name, Hosts: []string{n.Host}, Valid: 365 * tlsdir.Day}
}

func (d clusterDir) createNodeKeys(n setup.Node) error {
	return tlsdir.CreateCert(d.joinPath("tls"), d.tlsDir(n), certificateRequest(n))
}

func (d clusterDir) createWorkerFile(plan setup.Plan) error {
	ca, err := tlsdir.LoadCA(d.joinPath("tls"))
	if err != nil {
		return err
	}
	worker, err := newPendingCapability(plan, mtls.Fingerprint(ca.Cert))
	if err != nil {
		return err
	}
	return worker.Save(d.workerFile())
}

// newPendingCapability creates the workers' capability before their pool exists. The capability
// grants no access until weir setup finish registers the hash of its token with the cluster. It is marked for teams.
func newPendingCapability(plan setup.Plan, cas ...mtls.Pin) (capability.Capability, error) {
	key, err := seal.NewKey()
	if err != nil {
		return capability.Capability{}, err
	}
	c, err := capability.New(capability.NewToken(), plan.Addresses(), cas)
	for name, value := range map[string]string{
		capability.ParamKind: "worker", capability.ParamPool: plan.Pool, capability.ParamKey: key.Reveal(), capability.ParamPending: "yes",
	} {
		if err == nil {
			c, err = c.With(name, value)
		}
	}
	if err != nil {
		return c, err
	}
	return capfile.WithTeamsMark(true)(c)
}

// warnOfUnknownHosts warns about node host names that do not resolve, to catch typos early. It is
// only a warning, because the machines may not exist yet.
func warnOfUnknownHosts(ctx context.Context, e *cmdenv.Env, plan setup.Plan) {
	errs := make([]error, len(plan.Nodes))
	var lookups sync.WaitGroup
	for i, n := range plan.Nodes {
		lookups.Go(func() { _, errs[i] = n.LookUp(ctx) })
	}
	lookups.Wait()
	for _, err := range errs {
		if err != nil {
			e.PrintStatus("warning: %v", err)
		}
	}
}

func printNextSteps(e *cmdenv.Env, d clusterDir, plan setup.Plan, isFinishing bool) {
	fmt.Fprintf(e.Stdout, "Wrote %s. Keep it, and keep it private: it has the cluster's keys.\n\n", d)
	fmt.Fprintf(e.Stdout, "Install weir's package on each machine, copy its file there, and run as root:\n\n")
	for _, n := range plan.Nodes {
		fmt.Fprintf(e.Stdout, "  on %s, with %s:\n    weir setup apply %s\n", n.Host, d.nodeFile(n), filepath.Base(d.nodeFile(n)))
	}
	fmt.Fprintf(e.Stdout, "  on each worker, with %s:\n    weir setup apply worker.cap\n\n", d.workerFile())
	if !isFinishing {
		fmt.Fprintf(e.Stdout, "Then run here:\n\n    %s\n", d.finishCommand())
	}
}

// finishCommand returns the command line that finishes this directory's plan.
func (d clusterDir) finishCommand() string {
	if d == findClusterDir(DefaultClusterDir) {
		return "weir setup finish"
	}
	return "weir setup finish --dir " + string(d)
}
