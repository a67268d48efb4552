package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/smallfile"
	"github.com/weirbuild/weir/proto/client"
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

// clientAsNode connects with a node's certificate instead of a capability.
func (e *env) clientAsNode(tlsDir string, nodes []string, retryFor time.Duration) (*client.Client, error) {
	node, err := mtls.LoadNode(mtls.Files{
		Cert: filepath.Join(tlsDir, nodeFile), Key: filepath.Join(tlsDir, nodeKeyFile), CA: filepath.Join(tlsDir, caFile),
	}, nil)
	if err != nil {
		return nil, usageError("load the node certificate: %w", err)
	}
	o, err := e.completeOptions(client.Options{RetryFor: retryFor, Notice: e.printNotice})
	if err != nil {
		return nil, err
	}
	return client.NewWithCredentials(nodes, node.Dialing(), o)
}
