package tlsdir

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
)

// spareGossipFile exists in the CA's directory during a rotation of the gossip key. It holds the
// key that the nodes accept but do not use.
const spareGossipFile = "spare-gossip.key"

// GossipFiles keeps the gossip keys in the CA's directory in sync with the nodes' keys.
type GossipFiles struct {
	*cmdenv.Env
	Dir string
}

// isOfCluster reports whether g.Dir is the CA directory of the cluster that the user's capability
// is for.
func (g *GossipFiles) isOfCluster() bool {
	c, err := g.LoadCapability()
	if _, missing := os.Stat(filepath.Join(g.Dir, CAKeyFile)); err != nil || missing != nil {
		return false
	}
	return slices.ContainsFunc(ReadCertificates(filepath.Join(g.Dir, CAFile)), func(ca *x509.Certificate) bool {
		return slices.Contains(c.Pins(), mtls.Fingerprint(ca))
	})
}

// readKey returns the content of a file in the directory and the id of its key, or "" if it has none.
func (g *GossipFiles) readKey(name string) (text []byte, id string) {
	text, key, err := readGossipKey(filepath.Join(g.Dir, name))
	if err != nil {
		return nil, ""
	}
	return text, gossipkey.ID(key)
}

func readGossipKey(file string) (text, key []byte, err error) {
	if text, err = mtls.ReadSecret(file); err == nil {
		key, err = gossipkey.Parse(file, text)
	}
	return text, key, err
}

// KeepSpareKey saves a key that the nodes have accepted but do not use yet, as the spare key.
func (g *GossipFiles) KeepSpareKey(text []byte, id string) error {
	if _, present := g.readKey(GossipFile); present == id || !g.isOfCluster() {
		return nil
	}
	file := filepath.Join(g.Dir, spareGossipFile)
	if err := mtls.WriteSecret(file, text); err != nil {
		return fmt.Errorf("the nodes have the key, but it could not be kept: %w", err)
	}
	g.PrintStatus("kept a copy in %s", file)
	return nil
}

// InstallKey puts the key that the nodes use into gossip.key and its copies. The previous key
// becomes the spare one.
func (g *GossipFiles) InstallKey(id string) error {
	file := filepath.Join(g.Dir, GossipFile)
	previous, present := g.readKey(GossipFile)
	text, spareKeyID := g.readKey(spareGossipFile)
	if !g.isOfCluster() || (present != id && spareKeyID != id) {
		g.PrintStatus("warning: no file was changed, because %s is not this cluster's CA directory or lacks key %s. "+
			"Copy that key's file to %s in the CA's directory, and run `weir tls sync` there", g.Dir, id, GossipFile)
		return nil
	}
	if present != id {
		if err := syncFile(g.Env, filepath.Join(g.Dir, spareGossipFile), file, text, true); err != nil {
			return err
		}
		if previous != nil {
			if err := mtls.WriteSecret(filepath.Join(g.Dir, spareGossipFile), previous); err != nil {
				return err
			}
		}
	}
	_, present = g.readKey(GossipFile)
	if present != id { // gossip.key is a link, so syncFile left it alone and warned
		return mtls.WriteSecret(filepath.Join(g.Dir, spareGossipFile), text)
	}
	nodes, err := findNodeDirs(g.Dir)
	if err != nil {
		return err
	}
	return syncGossipKeys(g.Env, g.Dir, nodes)
}

// RemoveSpareKey removes the spare key once the nodes no longer accept it.
func (g *GossipFiles) RemoveSpareKey(id string) error {
	if _, spareKeyID := g.readKey(spareGossipFile); spareKeyID != id || !g.isOfCluster() {
		return nil
	}
	return os.Remove(filepath.Join(g.Dir, spareGossipFile))
}

// AddFirstKey prepares gossip for a cluster that has none. Nodes read their first key when they
// start.
func (g *GossipFiles) AddFirstKey(file string) error {
	const next = "no node gossips yet; next: copy %s to %s in each node's --tls-dir, and restart the nodes one by one"
	own := filepath.Join(g.Dir, GossipFile)
	_, err := os.Lstat(own)
	isMissing := errors.Is(err, fs.ErrNotExist)
	isOfCluster := g.isOfCluster()
	if isOfCluster && !isMissing && realPath(file) != realPath(own) {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("a key already exists, but "+next, own, GossipFile))
	}
	text, key, err := g.ReadOrCreateKey(file)
	if err != nil {
		return err
	}
	if isOfCluster {
		if err := syncFile(g.Env, file, own, text, true); err != nil {
			return err
		}
	}
	return g.ReportSuccess(g.InstallKey(gossipkey.ID(key)), next, file, GossipFile)
}

func (g *GossipFiles) ReadOrCreateKey(file string) (text, key []byte, err error) {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		if err := gossipkey.Create(file); err != nil {
			return nil, nil, cmdenv.UsageError("%w", err)
		}
		g.PrintStatus("wrote a new key to %s (mode 0600)", file)
	}
	if text, key, err = readGossipKey(file); err != nil {
		return nil, nil, cmdenv.UsageError("%w", err)
	}
	return text, key, nil
}
