package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/internal/smallfile"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
)

const day = 24 * time.Hour

// The files of a node's TLS directory.
const (
	caFile      = "ca.pem"
	caKeyFile   = "ca-key.pem"
	nodeFile    = "node.pem"
	nodeKeyFile = "node-key.pem"
	gossipFile  = "gossip.key"
)

func newTLS(e *env) *cobra.Command {
	c := &cobra.Command{Use: "tls", Short: "Create the cluster's CA and node certificates", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	ca := &cobra.Command{Use: "ca", Short: "Create and rotate the certificate authority (CA)", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	ca.AddCommand(newCACreate(e), newCARotate(e), newCARetire(e))
	cert := &cobra.Command{Use: "cert", Short: "Create and revoke node certificates", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	cert.AddCommand(newCertCreate(e), newCertRevoke(e))
	c.AddCommand(ca, cert, newTLSSync(e))
	return c
}

func newCACreate(e *env) *cobra.Command {
	dir, name, valid := "", "weir", 10*365*day
	c := &cobra.Command{
		Use: "create", Short: "Create the cluster's CA and gossip key",
		Long: "Create the cluster's CA and gossip key. Do this once, on a machine that you trust. It writes " + caFile + ", " +
			caKeyFile + " and " + gossipFile + " to --dir. " + caKeyFile + " signs certificates: do not copy it to the nodes.",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			switch err := createCA(dir, name, valid); {
			case errors.Is(err, fs.ErrExist):
				return withExitCode(exitUsage, err)
			case err != nil:
				return err
			}
			_, err := fmt.Fprintf(e.stdout, "wrote %s, %s and %s to %s\nNext: weir tls cert create --dir %s --name NODE --host ADDRESS\n", caFile, caKeyFile, gossipFile, dir, dir)
			return err
		},
	}
	c.Flags().StringVar(&dir, "dir", "tls", "`directory` to write to; created if missing")
	c.Flags().StringVar(&name, "name", name, "`name` of the CA in its certificate")
	c.Flags().DurationVar(&valid, "valid", valid, "`time` until the certificate expires")
	return c
}

func createCA(dir, name string, valid time.Duration) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create TLS directory: %w", err)
	}
	ca, err := mtls.NewAuthority(name, valid)
	if err != nil {
		return err
	}
	if err := ca.Save(filepath.Join(dir, caFile), filepath.Join(dir, caKeyFile)); err != nil {
		return err
	}
	return gossipkey.Create(filepath.Join(dir, gossipFile))
}

func newCertCreate(e *env) *cobra.Command {
	dir, out := "", ""
	r := mtls.Request{Role: mtls.RoleNode, Valid: 365 * day}
	c := &cobra.Command{
		Use: "create", Short: "Create a node's certificate and key",
		Example: "  weir tls cert create --dir tls --name n1 --host n1.example.org --host 10.0.0.1",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			isElsewhere := out != ""
			if !isElsewhere {
				out = filepath.Join(dir, r.Name)
			}
			if err := createCert(dir, out, r); err != nil {
				return err
			}
			if isElsewhere {
				if err := recordOutDir(dir, out); err != nil {
					e.printStatus("warning: later changes of CAs, revocations and gossip keys will not reach %s: %v", out, err)
				}
			}
			_, err := fmt.Fprintf(e.stdout, "wrote the node's files to %s: copy this directory to the node and give it with --tls-dir\n", out)
			return err
		},
	}
	addCADirFlag(c, &dir)
	c.Flags().StringVar(&out, "out", "", "`directory` to write to (default: a directory with the node's name in --dir)")
	c.Flags().StringVar(&r.Name, "name", "", "the node's `name`")
	c.Flags().StringArrayVar(&r.Hosts, "host", nil, "`host` name or IP address that others dial, also that of a load balancer, without a port; may be repeated")
	c.Flags().DurationVar(&r.Valid, "valid", r.Valid, "`time` until the certificate expires")
	_ = c.MarkFlagRequired("name")
	_ = c.MarkFlagRequired("host")
	return c
}

func createCert(caDir, out string, r mtls.Request) error {
	ca, err := loadCA(caDir)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(r)
	if err != nil {
		return usageError("%w", err)
	}
	if err := os.MkdirAll(out, 0o700); err != nil {
		return fmt.Errorf("create TLS directory: %w", err)
	}
	if old := readCertificates(filepath.Join(out, nodeFile)); len(old) > 0 && readHistory(caDir).hasIssued(old[0]) {
		recordIssuedCert(caDir, filepath.Join(out, nodeFile))
	}
	defer recordIssuedCert(caDir, filepath.Join(out, nodeFile))
	if err := pair.Save(filepath.Join(out, nodeFile), filepath.Join(out, nodeKeyFile)); err != nil {
		return err
	}
	if err := mtls.CopyTrust(filepath.Join(caDir, caFile), filepath.Join(out, caFile)); err != nil {
		return err
	}
	key, err := smallfile.Read(filepath.Join(caDir, gossipFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("copy gossip key: %w", err)
	}
	return mtls.WriteSecret(filepath.Join(out, gossipFile), key)
}

func loadCA(dir string) (*mtls.Authority, error) {
	ca, err := mtls.LoadAuthority(filepath.Join(dir, caFile), filepath.Join(dir, caKeyFile))
	if err != nil {
		return nil, usageError("%w", err)
	}
	return ca, nil
}
