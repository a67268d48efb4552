package tlsdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
)

const Day = 24 * time.Hour

// The files of a node's TLS directory.
const (
	CAFile      = "ca.pem"
	CAKeyFile   = "ca-key.pem"
	NodeFile    = "node.pem"
	NodeKeyFile = "node-key.pem"
	GossipFile  = "gossip.key"
)

// CreateCA writes a new CA and a gossip key to a directory.
func CreateCA(dir, name string, valid time.Duration) error {
	if err := owndir.MakeForKeys(dir); err != nil {
		return fmt.Errorf("create TLS directory: %w", err)
	}
	ca, err := mtls.NewAuthority(name, valid)
	if err != nil {
		return err
	}
	if err := ca.Save(filepath.Join(dir, CAFile), filepath.Join(dir, CAKeyFile)); err != nil {
		return err
	}
	return gossipkey.Create(filepath.Join(dir, GossipFile))
}

// CreateCert issues a node's certificate, and writes the node's files to the directory out.
func CreateCert(caDir, out string, r mtls.Request) error {
	ca, err := LoadCA(caDir)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(r)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if err := os.MkdirAll(out, 0o700); err != nil {
		return fmt.Errorf("create TLS directory: %w", err)
	}
	if old := ReadCertificates(filepath.Join(out, NodeFile)); len(old) > 0 && readHistory(caDir).hasIssued(old[0]) {
		recordIssuedCert(caDir, filepath.Join(out, NodeFile))
	}
	defer recordIssuedCert(caDir, filepath.Join(out, NodeFile))
	if err := pair.Save(filepath.Join(out, NodeFile), filepath.Join(out, NodeKeyFile)); err != nil {
		return err
	}
	if err := mtls.CopyTrust(filepath.Join(caDir, CAFile), filepath.Join(out, CAFile)); err != nil {
		return err
	}
	key, err := osfile.ReadSmall(filepath.Join(caDir, GossipFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("copy gossip key: %w", err)
	}
	return mtls.WriteSecret(filepath.Join(out, GossipFile), key)
}

func LoadCA(dir string) (*mtls.Authority, error) {
	ca, err := mtls.LoadAuthority(filepath.Join(dir, CAFile), filepath.Join(dir, CAKeyFile))
	if err != nil {
		return nil, cmdenv.UsageError("%w", err)
	}
	return ca, nil
}

// ClientAsNode connects with a node's certificate instead of a capability.
func ClientAsNode(e *cmdenv.Env, tlsDir string, nodes []string, retryFor time.Duration) (*client.Client, error) {
	node, err := mtls.LoadNode(mtls.Files{
		Cert: filepath.Join(tlsDir, NodeFile), Key: filepath.Join(tlsDir, NodeKeyFile), CA: filepath.Join(tlsDir, CAFile),
	}, nil)
	if err != nil {
		return nil, cmdenv.UsageError("load the node certificate: %w", err)
	}
	o, err := e.CompleteOptions(client.Options{RetryFor: retryFor, Notice: e.PrintNotice})
	if err != nil {
		return nil, err
	}
	return client.NewWithCredentials(nodes, node.Dialing(), o)
}
