package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/internal/smallfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/seal"
)

// clusterDir is the directory of weir setup on the operator's machine.
type clusterDir string

const defaultClusterDir = "weir-cluster"

func (d clusterDir) path(names ...string) string {
	return filepath.Join(append([]string{string(d)}, names...)...)
}
func (d clusterDir) planFile() string             { return d.path("plan.json") }
func (d clusterDir) workerFile() string           { return d.path("worker.cap") }
func (d clusterDir) nodeFile(n setup.Node) string { return d.path(n.Name + ".setup") }
func (d clusterDir) tlsDir(n setup.Node) string   { return d.path("tls", n.Name) }

func (d clusterDir) readPlan() (setup.Plan, error) {
	text, err := smallfile.Read(d.planFile())
	if err != nil {
		return setup.Plan{}, err
	}
	plan, err := setup.ParsePlan(text)
	if err != nil {
		return plan, fmt.Errorf("%s: %w", d.planFile(), err)
	}
	return plan, nil
}

func newSetup(e *env) *cobra.Command {
	c := &cobra.Command{
		Use: "setup", Short: "Set up a new cluster, or add a worker",
		Long: "Set up a new cluster in three steps, each of which can be repeated. The nodes and workers need weir's package " +
			"and systemd.",
		Example: "  # On your machine:\n" +
			"  weir setup plan n1.example.org n2.example.org n3.example.org\n" +
			"  # As root on each node and worker, with its file from weir-cluster:\n" +
			"  weir setup apply n1.setup\n" +
			"  weir setup apply worker.cap\n" +
			"  # On your machine:\n" +
			"  weir setup finish",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newSetupPlan(e), newSetupApply(e), newSetupFinish(e))
	return c
}

func newSetupPlan(e *env) *cobra.Command {
	var dir, pool, profile string
	var finish bool
	c := &cobra.Command{
		Use: "plan HOST...", Short: "Write the files for the machines of a new cluster",
		Long: "Write the files for the machines of a new cluster: one for each node, and one for all workers. Name 1, 3 or 5 " +
			"nodes, each as HOST, HOST:PORT or NAME=HOST. All machines must reach them at these addresses.\n\n" +
			"The directory also gets the key of the cluster's CA. Keep it, and do not copy it to the nodes. With the same " +
			"arguments, the command keeps all keys and writes the nodes' files again.",
		Example: "  weir setup plan n1.example.org n2.example.org n3.example.org\n" +
			"  weir setup plan paris=10.0.1.5 dublin=10.0.2.5 warsaw=10.0.3.5 --pool arm",
		RunE: func(c *cobra.Command, hosts []string) error {
			plan, err := setup.NewPlan(hosts, pool, profile)
			if err != nil {
				return usageError("%w; see `weir setup plan --help`", err)
			}
			if err := clusterDir(dir).writePlan(plan); err != nil {
				return err
			}
			e.warnOfUnknownHosts(c.Context(), plan)
			e.printNextSteps(clusterDir(dir), plan, finish)
			if !finish {
				return nil
			}
			return e.finishSetup(c.Context(), finishOptions{dir: dir, client: defaultSetupClient, wait: time.Hour})
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultClusterDir, "new `directory` for the cluster's keys and files")
	c.Flags().StringVar(&pool, "pool", "linux", "`name` of the workers' pool")
	c.Flags().StringVar(&profile, "profile", "wan", "`network` between the nodes: wan suits any; with round trips of up to 10 ms, default and local fail over sooner")
	c.Flags().BoolVar(&finish, "finish", false, "then wait up to an hour for the machines, and do what weir setup finish does")
	return c
}

// writePlan fills a new directory, or writes the nodes' files again in one with the same plan.
func (d clusterDir) writePlan(plan setup.Plan) error {
	old, err := d.readPlan()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if entries, _ := os.ReadDir(string(d)); len(entries) > 0 {
			return usageError("%s is not empty, and has no plan: name a new directory with --dir", d)
		}
		if err := d.createKeys(plan); err != nil {
			return err
		}
	case err != nil:
		return usageError("%w", err)
	case !old.Equal(plan):
		return usageError("%s has the keys of another plan (%s; pool %s; profile %s): name a new directory with --dir, or delete this one if no machine uses its files",
			d, strings.Join(old.Addresses(), ", "), old.Pool, old.Profile)
	}
	for _, n := range plan.Nodes {
		f := setup.NodeFile{Plan: plan, Name: n.Name, TLS: map[string]string{}}
		for _, name := range setup.TLSFiles {
			text, err := smallfile.Read(filepath.Join(d.tlsDir(n), name))
			if err != nil {
				return usageError("%w; `weir tls cert create --dir %s --name %s --host %s` writes it", err, d.path("tls"), n.Name, n.Host)
			}
			f.TLS[name] = string(text)
		}
		if err := mtls.WriteSecret(d.nodeFile(n), setup.Encode(f)); err != nil {
			return err
		}
	}
	return nil
}

// createKeys makes the CA, the nodes' certificates and the workers' capability. The plan comes last:
// a directory that has one is complete.
func (d clusterDir) createKeys(plan setup.Plan) error {
	if err := createCA(d.path("tls"), "weir", 10*365*day); err != nil {
		return err
	}
	for _, n := range plan.Nodes {
		r := mtls.Request{Role: mtls.RoleNode, Name: n.Name, Hosts: []string{n.Host}, Valid: 365 * day}
		if err := createCert(d.path("tls"), d.tlsDir(n), r); err != nil {
			return err
		}
	}
	ca, err := loadCA(d.path("tls"))
	if err != nil {
		return err
	}
	worker, err := newPendingCapability(plan, mtls.Fingerprint(ca.Cert))
	if err != nil {
		return err
	}
	if err := worker.Save(d.workerFile()); err != nil {
		return err
	}
	return mtls.WriteSecret(d.planFile(), setup.Encode(plan))
}

// newPendingCapability makes the workers' capability before there is a cluster. It is worth nothing
// until weir setup finish gives the hash of its token to the cluster.
func newPendingCapability(plan setup.Plan, ca mtls.Pin) (capability.Capability, error) {
	key, err := seal.NewKey()
	if err != nil {
		return capability.Capability{}, err
	}
	c, err := capability.New(capability.NewToken(), plan.Addresses(), []mtls.Pin{ca})
	for name, value := range map[string]string{
		capability.ParamKind: "worker", capability.ParamPool: plan.Pool, capability.ParamKey: key.Reveal(), capability.ParamPending: "yes",
	} {
		if err == nil {
			c, err = c.With(name, value)
		}
	}
	return c, err
}

// warnOfUnknownHosts points out typing errors while they are cheap. The machines may not exist yet.
func (e *env) warnOfUnknownHosts(ctx context.Context, plan setup.Plan) {
	errs := make([]error, len(plan.Nodes))
	var lookups sync.WaitGroup
	for i, n := range plan.Nodes {
		lookups.Go(func() { _, errs[i] = n.LookUp(ctx) })
	}
	lookups.Wait()
	for _, err := range errs {
		if err != nil {
			e.printStatus("warning: %v", err)
		}
	}
}

func (e *env) printNextSteps(d clusterDir, plan setup.Plan, isFinishing bool) {
	fmt.Fprintf(e.stdout, "Wrote %s. Keep it, and keep it private: it has the cluster's keys.\n\n", d)
	fmt.Fprintf(e.stdout, "Install weir's package on each machine, copy its file there, and run as root:\n\n")
	for _, n := range plan.Nodes {
		fmt.Fprintf(e.stdout, "  on %s, with %s:\n    weir setup apply %s\n", n.Host, d.nodeFile(n), filepath.Base(d.nodeFile(n)))
	}
	fmt.Fprintf(e.stdout, "  on each worker, with %s:\n    weir setup apply worker.cap\n\n", d.workerFile())
	if !isFinishing {
		fmt.Fprintf(e.stdout, "Then run here:\n\n    %s\n", d.finishCommand())
	}
}

// finishCommand returns the command line that finishes this directory's plan.
func (d clusterDir) finishCommand() string {
	if d == defaultClusterDir {
		return "weir setup finish"
	}
	return "weir setup finish --dir " + string(d)
}
