package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/proto/mtls"
)

// oldKeyFile has the key of the old CA during a rotation, which can still revoke its certificates.
const oldKeyFile = "old-ca-key.pem"

const rotationSteps = `  1. Copy %[1]s to every node.
  2. Run weir cap refresh on every capability file, and reload the workers.
  3. Renew every node's certificate with weir tls cert create, and copy it.
  4. Run weir tls ca retire.
`

func addCADirFlag(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", "tls", "`directory` with the CA, from weir tls ca create")
}

func newCARotate(e *env) *cobra.Command {
	dir, valid := "", 10*365*day
	c := &cobra.Command{
		Use: "rotate", Short: "Create a new CA, and keep trusting the old one",
		Long: "Create a new CA, which signs all new certificates. The old one stays trusted until weir tls ca retire. " +
			"The command prints the steps in between. No node needs a restart.",
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			old, err := loadCA(dir)
			if err != nil {
				return err
			}
			ca, err := mtls.NewAuthority(old.Cert.Subject.CommonName, valid)
			if err != nil {
				return usageError("%w", err)
			}
			trusted, key := filepath.Join(dir, caFile), filepath.Join(dir, caKeyFile)
			if err := os.Link(key, filepath.Join(dir, oldKeyFile)); errors.Is(err, fs.ErrExist) {
				return usageError("a rotation has begun in %s already. Finish it:\n%s", dir, fmt.Sprintf(rotationSteps, trusted))
			} else if err != nil {
				return fmt.Errorf("keep the old CA key: %w", err)
			}
			if err := ca.Succeed(trusted, key); err != nil {
				return err
			}
			_, err = fmt.Fprintf(e.stdout, "%s has the new CA and the old one\nNext, in this order:\n"+rotationSteps, trusted)
			return err
		},
	}
	addCADirFlag(c, &dir)
	c.Flags().DurationVar(&valid, "valid", valid, "`time` until the new CA's certificate expires")
	return c
}

func newCARetire(e *env) *cobra.Command {
	dir := ""
	c := &cobra.Command{
		Use: "retire", Short: "Stop trusting the old CA after a rotation", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			ca, err := loadCA(dir)
			if err != nil {
				return err
			}
			trusted := filepath.Join(dir, caFile)
			nodes, _ := fs.Glob(os.DirFS(dir), "*/"+nodeFile) // the pattern is valid
			for i := range nodes {
				nodes[i] = filepath.Join(dir, nodes[i])
			}
			if err := ca.RetireOthers(trusted, nodes); err != nil {
				return usageError("%w", err)
			}
			if err := os.Remove(filepath.Join(dir, oldKeyFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("remove the old CA key: %w", err)
			}
			_, err = fmt.Fprintf(e.stdout, "%s has only the new CA\nNext: copy it to every node, then run weir cap refresh on every capability file\n", trusted)
			return err
		},
	}
	addCADirFlag(c, &dir)
	return c
}

func newCertRevoke(e *env) *cobra.Command {
	dir := ""
	c := &cobra.Command{
		Use: "revoke FILE", Short: "Shut out a node's certificate, because its key was stolen",
		Long: "Add the certificate in FILE to the revocation list in " + caFile + ". Within seconds of getting that file, a node refuses " +
			"the certificate and closes the connections that were made to it with the certificate. This needs no leader and no restart.",
		Example: "  weir tls cert revoke tls/n2/node.pem",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			ca, err := loadCA(dir)
			if err != nil {
				return err
			}
			trusted := filepath.Join(dir, caFile)
			cert, err := ca.Revoke(trusted, args[0])
			if errors.Is(err, mtls.ErrNotIssued) {
				if old, none := mtls.LoadAuthority(trusted, filepath.Join(dir, oldKeyFile)); none == nil {
					cert, err = old.Revoke(trusted, args[0])
				}
			}
			if err != nil {
				return usageError("%w", err)
			}
			_, err = fmt.Fprintf(e.stdout, "revoked the certificate of %s\nNext: copy %s to every other node, then run weir raft remove %[1]s --force\n", mtls.NodeName(cert), trusted)
			return err
		},
	}
	addCADirFlag(c, &dir)
	return c
}
