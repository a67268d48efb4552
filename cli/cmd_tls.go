package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/proto/mtls"
)

func newTLS(e *cmdenv.Env) *cobra.Command {
	c := newParentCommand("tls", "Create the cluster's CA and node certificates")
	ca := newParentCommand("ca", "Create and rotate the certificate authority (CA)")
	ca.AddCommand(newCACreate(e), newCARotate(e), newCARetire(e))
	cert := newParentCommand("cert", "Create and revoke node certificates")
	cert.AddCommand(newCertCreate(e), newCertRevoke(e))
	c.AddCommand(ca, cert, newTLSSync(e))
	return c
}

func newCACreate(e *cmdenv.Env) *cobra.Command {
	dir := ""
	name := "weir"
	valid := 10 * 365 * tlsdir.Day
	c := &cobra.Command{
		Use: "create", Short: "Create the cluster's CA and gossip key",
		Long: "Create the cluster's CA and gossip key. Do this once, on a machine that you trust. It writes " + tlsdir.CAFile + ", " +
			tlsdir.CAKeyFile + " and " + tlsdir.GossipFile + " to --dir. " + tlsdir.CAKeyFile + " signs certificates: do not copy it to the nodes.",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			switch err := tlsdir.CreateCA(dir, name, valid); {
			case errors.Is(err, fs.ErrExist):
				return cmdenv.WithExitCode(cmdenv.ExitUsage, err)
			case err != nil:
				return err
			}
			_, err := fmt.Fprintf(e.Stdout,
				"wrote %s, %s and %s to %s\nNext: weir tls cert create --dir %s --name NODE --host ADDRESS\n",
				tlsdir.CAFile, tlsdir.CAKeyFile, tlsdir.GossipFile, dir, dir)
			return err
		},
	}
	c.Flags().StringVar(&dir, "dir", "tls", "`directory` to write to; created if missing")
	c.Flags().StringVar(&name, "name", name, "`name` of the CA in its certificate")
	c.Flags().DurationVar(&valid, "valid", valid, "`time` until the certificate expires")
	return c
}

func newCertCreate(e *cmdenv.Env) *cobra.Command {
	dir := ""
	out := ""
	r := mtls.Request{Role: mtls.RoleNode, Valid: 365 * tlsdir.Day}
	c := &cobra.Command{
		Use: "create", Short: "Create a node's certificate and key",
		Example: "  weir tls cert create --dir tls --name n1 --host n1.example.org --host 10.0.0.1",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			isElsewhere := out != ""
			if !isElsewhere {
				out = filepath.Join(dir, r.Name)
			}
			if err := tlsdir.CreateCert(dir, out, r); err != nil {
				return err
			}
			if isElsewhere {
				if err := tlsdir.RecordOutDir(dir, out); err != nil {
					e.PrintStatus("warning: later changes of CAs, revocations and gossip keys will not reach %s: %v", out, err)
				}
			}
			_, err := fmt.Fprintf(e.Stdout, "wrote the node's files to %s: copy this directory to the node and give it with --tls-dir\n", out)
			return err
		},
	}
	addCADirFlag(c, &dir)
	c.Flags().StringVar(&out, "out", "", "`directory` to write to (default: a directory with the node's name in --dir)")
	c.Flags().StringVar(&r.Name, "name", "", "the node's `name`")
	c.Flags().StringArrayVar(&r.Hosts, "host", nil,
		"`host` name or IP address that others dial, also that of a load balancer, without a port; may be repeated")
	c.Flags().DurationVar(&r.Valid, "valid", r.Valid, "`time` until the certificate expires")
	_ = c.MarkFlagRequired("name")
	_ = c.MarkFlagRequired("host")
	return c
}

func addCADirFlag(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", "tls", "`directory` with the CA, from weir tls ca create")
}

func newCARotate(e *cmdenv.Env) *cobra.Command {
	dir := ""
	valid := 10 * 365 * tlsdir.Day
	c := &cobra.Command{
		Use: "rotate", Short: "Create a new CA, and keep trusting the old one",
		Long: "Create a new CA, which signs all new certificates. The old one stays trusted until weir tls ca retire. " +
			"The command prints the steps in between. No node needs a restart.",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return tlsdir.RotateCA(e, dir, valid)
		},
	}
	addCADirFlag(c, &dir)
	c.Flags().DurationVar(&valid, "valid", valid, "`time` until the new CA's certificate expires")
	return c
}

func newCARetire(e *cmdenv.Env) *cobra.Command {
	dir := ""
	c := &cobra.Command{
		Use: "retire", Short: "Stop trusting the old CA after a rotation", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return tlsdir.RetireCA(e, dir)
		},
	}
	addCADirFlag(c, &dir)
	return c
}

func newCertRevoke(e *cmdenv.Env) *cobra.Command {
	dir := ""
	c := &cobra.Command{
		Use: "revoke FILE", Short: "Revoke a node's certificate, for example after its key was stolen",
		Long: "Add the certificate in FILE, and all others that were issued for its node, to the revocation list in " + tlsdir.CAFile + ". " +
			"Within seconds of getting that file, a node refuses " +
			"them and closes the connections that were made to it with them. This needs no leader and no restart.",
		Example: "  weir tls cert revoke tls/n2/node.pem",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return tlsdir.RevokeCertificates(e, dir, args[0])
		},
	}
	addCADirFlag(c, &dir)
	return c
}

func newTLSSync(e *cmdenv.Env) *cobra.Command {
	dir := ""
	c := &cobra.Command{
		Use: "sync", Short: "Copy " + tlsdir.CAFile + " and " + tlsdir.GossipFile + " to the nodes' directories here",
		Long: "Copy " + tlsdir.CAFile + " and " + tlsdir.GossipFile + " from --dir to the directories that weir tls cert create has written. " +
			"The commands that change these files do this themselves. Run it after you have changed one by hand.",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return tlsdir.SyncNodeDirs(e, dir)
		},
	}
	addCADirFlag(c, &dir)
	return c
}
