package cli

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
)

// spareGossipFile is in the CA's directory during a rotation, with the key that the nodes accept
// but do not use.
const spareGossipFile = "spare-gossip.key"

// gossipFiles keeps the gossip keys in the CA's directory in sync with the nodes' keys.
type gossipFiles struct {
	*env
	dir string
}

// isOfCluster reports whether the directory has a CA of the capability's cluster.
func (g *gossipFiles) isOfCluster() bool {
	c, err := g.loadCapability()
	if _, missing := os.Stat(filepath.Join(g.dir, caKeyFile)); err != nil || missing != nil {
		return false
	}
	return slices.ContainsFunc(readCertificates(filepath.Join(g.dir, caFile)), func(ca *x509.Certificate) bool {
		return slices.Contains(c.Pins(), mtls.Fingerprint(ca))
	})
}

// readKey returns the content of a file in the directory and the id of its key, or "" if it has none.
func (g *gossipFiles) readKey(name string) (text []byte, id string) {
	text, key, err := readGossipKey(filepath.Join(g.dir, name))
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

// keepSpareKey keeps a key that the nodes have accepted, until they use it.
func (g *gossipFiles) keepSpareKey(text []byte, id string) error {
	if _, present := g.readKey(gossipFile); present == id || !g.isOfCluster() {
		return nil
	}
	file := filepath.Join(g.dir, spareGossipFile)
	if err := mtls.WriteSecret(file, text); err != nil {
		return fmt.Errorf("the nodes have the key, but it could not be kept: %w", err)
	}
	g.printStatus("kept a copy in %s", file)
	return nil
}

// installKey puts the key that the nodes use into gossip.key and its copies. The previous key
// becomes the spare one.
func (g *gossipFiles) installKey(id string) error {
	file := filepath.Join(g.dir, gossipFile)
	previous, present := g.readKey(gossipFile)
	text, spare := g.readKey(spareGossipFile)
	if !g.isOfCluster() || (present != id && spare != id) {
		g.printStatus("warning: no file was changed, because %s is not this cluster's CA directory or lacks key %s. "+
			"Copy that key's file to %s in the CA's directory, and run `weir tls sync` there", g.dir, id, gossipFile)
		return nil
	}
	if present != id {
		if err := g.syncFile(filepath.Join(g.dir, spareGossipFile), file, text, true); err != nil {
			return err
		}
		if previous != nil {
			if err := mtls.WriteSecret(filepath.Join(g.dir, spareGossipFile), previous); err != nil {
				return err
			}
		}
	}
	_, present = g.readKey(gossipFile)
	if present != id { // it is a link, as syncFile has said
		return mtls.WriteSecret(filepath.Join(g.dir, spareGossipFile), text)
	}
	nodes, err := findNodeDirs(g.dir)
	if err != nil {
		return err
	}
	return g.syncGossipKeys(g.dir, nodes)
}

// removeSpareKey removes the spare key once the nodes no longer accept it.
func (g *gossipFiles) removeSpareKey(id string) error {
	if _, spare := g.readKey(spareGossipFile); spare != id || !g.isOfCluster() {
		return nil
	}
	return os.Remove(filepath.Join(g.dir, spareGossipFile))
}

// addFirstKey prepares gossip for a cluster that has none. Nodes read their first key when they
// start.
func (g *gossipFiles) addFirstKey(file string) error {
	const next = "no node gossips yet; next: copy %s to %s in each node's --tls-dir, and restart the nodes one by one"
	own := filepath.Join(g.dir, gossipFile)
	_, err := os.Lstat(own)
	isMissing, isOfCluster := errors.Is(err, fs.ErrNotExist), g.isOfCluster()
	if isOfCluster && !isMissing && realPath(file) != realPath(own) {
		return withExitCode(exitRefused, fmt.Errorf("a key already exists, but "+next, own, gossipFile))
	}
	text, key, err := g.readOrCreateKey(file)
	if err != nil {
		return err
	}
	if isOfCluster {
		if err := g.syncFile(file, own, text, true); err != nil {
			return err
		}
	}
	return g.reportSuccess(g.installKey(gossipkey.ID(key)), next, file, gossipFile)
}

func (g *gossipFiles) readOrCreateKey(file string) (text, key []byte, err error) {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		if err := gossipkey.Create(file); err != nil {
			return nil, nil, usageError("%w", err)
		}
		g.printStatus("wrote a new key to %s (mode 0600)", file)
	}
	if text, key, err = readGossipKey(file); err != nil {
		return nil, nil, usageError("%w", err)
	}
	return text, key, nil
}
