package tlsdir

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/mtls"
)

// oldKeyFile holds the old CA's key during a rotation, so that its certificates can still be revoked.
const oldKeyFile = "old-ca-key.pem"

const rotationSteps = `  1. Copy %[1]s to every node.
  2. Run weir cap refresh on every capability file, and reload the workers.
  3. Renew every node's certificate: weir setup renew, or weir tls cert create
     and copy it.
  4. Run weir tls ca retire.
`

const retireConditions = `Before you copy it, every node must have its renewed certificate, and every
capability must have been refreshed since the rotation. If not:
  - A node with its old certificate needs all files of its directory, not only ` + CAFile + `.
  - A capability that was not refreshed stops working when the nodes have their new
    certificates: replace it with weir cap create.
  - If you are locked out, weir admin init --again makes a new admin capability from
    a node's files.
`

// RotateCA makes a new CA, and keeps trusting the old one.
func RotateCA(e *cmdenv.Env, dir string, valid time.Duration) error {
	old, err := LoadCA(dir)
	if err != nil {
		return err
	}
	ca, err := mtls.NewAuthority(old.Cert.Subject.CommonName, valid)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	nodes, err := findNodeDirs(dir)
	if err != nil {
		return err
	}
	trusted := filepath.Join(dir, CAFile)
	key := filepath.Join(dir, CAKeyFile)
	if err := os.Link(key, filepath.Join(dir, oldKeyFile)); errors.Is(err, fs.ErrExist) {
		return cmdenv.UsageError("a rotation has begun in %s already. Finish it:\n%s", dir, fmt.Sprintf(rotationSteps, trusted))
	} else if err != nil {
		return fmt.Errorf("keep the old CA key: %w", err)
	}
	if err := ca.Succeed(trusted, key); err != nil {
		return err
	}
	synced := syncCAFiles(e, dir, nodes)
	_, err = fmt.Fprintf(e.Stdout, "%s has the new CA and the old one\nNext, in this order:\n"+rotationSteps, trusted)
	return errors.Join(synced, err)
}

// RetireCA stops trusting the old CA after a rotation.
func RetireCA(e *cmdenv.Env, dir string) error {
	ca, err := LoadCA(dir)
	if err != nil {
		return err
	}
	trusted := filepath.Join(dir, CAFile)
	nodes, err := findNodeDirs(dir)
	if err != nil {
		return err
	}
	_, err = os.Stat(filepath.Join(dir, oldKeyFile))
	isRotating := err == nil || len(ReadCertificates(trusted)) > 1
	if err := ca.RetireOthers(trusted, certificatesInUse(ca, nodes)); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if err := os.Remove(filepath.Join(dir, oldKeyFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the old CA key: %w", err)
	}
	synced := syncCAFiles(e, dir, nodes)
	for _, n := range nodes {
		if n.isWritten && n.cert.CheckSignatureFrom(ca.Cert) != nil {
			e.PrintStatus("%s has a certificate of the retired CA, with which no node starts: delete the directory, or renew it", n.path)
		}
	}
	if !isRotating {
		_, err = fmt.Fprintf(e.Stdout, "nothing to retire: %s has only one CA. A rotation begins with weir tls ca rotate\n", trusted)
		return errors.Join(synced, err)
	}
	_, err = fmt.Fprintf(e.Stdout,
		"%s has only the new CA\nNext: copy it to every node, then run weir cap refresh on every capability file\n%s",
		trusted, retireConditions)
	return errors.Join(synced, err)
}

// certificatesInUse returns the files of the certificates that nodes may still depend on. A
// certificate outside the CA's directory is left out once its node has a certificate from the new
// CA.
func certificatesInUse(ca *mtls.Authority, nodes []nodeDir) (files []string) {
	for _, n := range nodes {
		isRenewed := slices.ContainsFunc(nodes, func(o nodeDir) bool {
			return mtls.NodeName(o.cert) == mtls.NodeName(n.cert) && o.cert.CheckSignatureFrom(ca.Cert) == nil
		})
		if n.isInside || (n.isWritten && !isRenewed) {
			files = append(files, filepath.Join(n.path, NodeFile))
		}
	}
	return files
}

// RevokeCertificates revokes the certificates of the node that a certificate file names, and updates the nodes' directories.
func RevokeCertificates(e *cmdenv.Env, dir, file string) error {
	nodes, err := findNodeDirs(dir)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.isWritten { // release 0.1.0 did not record the certificates that it issued
			recordIssuedCert(dir, filepath.Join(n.path, NodeFile))
		}
	}
	name, count, err := revokeNode(dir, file)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	synced := syncCAFiles(e, dir, nodes)
	for _, n := range nodes {
		if n.isWritten && mtls.NodeName(n.cert) == name {
			e.PrintStatus("%s has a revoked certificate, with which no node starts: delete the directory, or renew it", n.path)
		}
	}
	_, err = fmt.Fprintf(e.Stdout, "revoked %s of %s\nNext: copy %s to every other node, then run weir raft remove %[2]s --force\n",
		ui.Count(count, "certificate", "certificates"), name, filepath.Join(dir, CAFile))
	return errors.Join(synced, err)
}

// revokeNode revokes the certificate in a file, and all others that were issued for its node.
func revokeNode(dir, file string) (name string, count int, err error) {
	cert, err := revokeFile(dir, file)
	if err != nil {
		return "", 0, err
	}
	name = mtls.NodeName(cert)
	revoked := map[string]bool{string(cert.Raw): true}
	kept, err := os.ReadDir(filepath.Join(dir, issuedDir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", 0, err
	}
	for _, f := range kept {
		if cert, err := revokeFile(dir, filepath.Join(dir, issuedDir, name, f.Name())); err == nil {
			revoked[string(cert.Raw)] = true
		} else if !errors.Is(err, mtls.ErrNotIssued) { // ErrNotIssued: a retired CA issued it
			return "", 0, err
		}
	}
	return name, len(revoked), nil
}

func revokeFile(dir, file string) (*x509.Certificate, error) {
	ca, err := LoadCA(dir)
	if err != nil {
		return nil, err
	}
	trusted := filepath.Join(dir, CAFile)
	cert, err := ca.Revoke(trusted, file)
	if errors.Is(err, mtls.ErrNotIssued) {
		if old, none := mtls.LoadAuthority(trusted, filepath.Join(dir, oldKeyFile)); none == nil {
			return old.Revoke(trusted, file)
		}
	}
	return cert, err
}

// issuedDir holds a copy of every issued certificate, in one subdirectory per node. Revoking a node
// needs them all, because a renewal leaves the earlier certificates valid.
const issuedDir = ".issued"

// recordIssuedCert copies the certificate in file to issuedDir. It does nothing if the file has no
// certificate or the CA's directory is not writable.
func recordIssuedCert(caDir, file string) {
	chain := ReadCertificates(file)
	if len(chain) == 0 || !filepath.IsLocal(mtls.NodeName(chain[0])) {
		return
	}
	cert := chain[0]
	if dir := filepath.Join(caDir, issuedDir, mtls.NodeName(cert)); os.MkdirAll(dir, 0o700) == nil {
		encoded := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
		_ = mtls.WriteSecret(filepath.Join(dir, cert.SerialNumber.Text(16)+".pem"), encoded)
	}
}
