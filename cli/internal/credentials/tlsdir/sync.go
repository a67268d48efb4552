package tlsdir

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/proto/mtls"
)

// The CA's directory has the originals of ca.pem and gossip.key, and each node's directory has copies. This
// file updates the copies after an original has changed. It overwrites only copies that weir has written
// itself. For any other copy that differs, it prints a warning.

// outFile lists the directories that weir tls cert create wrote with --out.
const outFile = ".out.json"

// outDir is an entry of outFile: From is the CA's directory, and To the directory that was written.
// From is recorded so that commands run in a copy of the CA's directory do not change the
// original's nodes.
type outDir struct{ From, To string }

// nodeDir is a directory with one node's files, among them copies of ca.pem and gossip.key.
type nodeDir struct {
	path      string
	cert      *x509.Certificate
	isInside  bool // the directory is a direct child of the CA's directory
	isWritten bool // weir tls cert create wrote it from this CA's directory
	hasOwnCAs bool // its ca.pem has only what weir has put there
}

// SyncNodeDirs copies the trusted CAs and the gossip key to the nodes' directories.
func SyncNodeDirs(e *cmdenv.Env, dir string) error {
	if len(ReadCertificates(filepath.Join(dir, CAFile))) == 0 {
		return cmdenv.UsageError("%s has no CA in %s: name the directory from weir tls ca create with --dir", dir, CAFile)
	}
	nodes, err := findNodeDirs(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(syncCAFiles(e, dir, nodes), syncGossipKeys(e, dir, nodes)); err != nil {
		return err
	}
	e.PrintStatus("checked %d of the nodes' directories", len(nodes))
	return nil
}

// RecordOutDir notes that a node's files were written to a directory.
func RecordOutDir(caDir, out string) error {
	list, err := readOutDirs(caDir)
	entry := outDir{realPath(caDir), realPath(out)}
	if err != nil || slices.Contains(list, entry) {
		return err
	}
	list = slices.DeleteFunc(list, func(o outDir) bool { return o.To == entry.To })
	text, err := json.Marshal(append(list, entry))
	if err != nil {
		return err
	}
	return mtls.WriteSecret(filepath.Join(caDir, outFile), text)
}

func readOutDirs(caDir string) (list []outDir, err error) {
	file := filepath.Join(caDir, outFile)
	text, err := osfile.ReadSmall(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil && json.Unmarshal(text, &list) != nil {
		err = fmt.Errorf("%s is damaged: delete it, and keep the directories that were written with --out up to date yourself", file)
	}
	return list, err
}

// realPath returns an absolute path without links, as far as it can.
func realPath(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}

// findNodeDirs returns the directories in caDir and in outFile that have a node's certificate. Call
// it before a CA is retired.
func findNodeDirs(caDir string) (nodes []nodeDir, err error) {
	outs, err := readOutDirs(caDir)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, file := range GlobIn(caDir, "*/"+NodeFile) {
		paths = append(paths, filepath.Dir(file))
	}
	inside := len(paths) // the paths up to here are in caDir; those of outFile follow
	for _, o := range outs {
		if !slices.ContainsFunc(paths, func(p string) bool { return realPath(p) == o.To }) {
			paths = append(paths, o.To)
		}
	}
	history := readHistory(caDir)
	for i, path := range paths {
		chain := ReadCertificates(filepath.Join(path, NodeFile))
		if len(chain) == 0 {
			continue
		}
		n := nodeDir{path: path, cert: chain[0], isInside: i < inside, hasOwnCAs: history.wroteCAFile(filepath.Join(path, CAFile))}
		isInDefaultPlace := n.isInside && filepath.Base(path) == mtls.NodeName(n.cert)
		n.isWritten = history.hasIssued(n.cert) && (isInDefaultPlace || slices.Contains(outs, outDir{realPath(caDir), realPath(path)}))
		if n.isInside || history.hasIssued(n.cert) { // otherwise the directory now belongs to another cluster
			nodes = append(nodes, n)
		}
	}
	return nodes, nil
}

// GlobIn is filepath.Glob below a directory whose own name is not a pattern.
func GlobIn(dir, pattern string) []string {
	files, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
	for i := range files {
		files[i] = filepath.Join(dir, files[i])
	}
	return files
}

// ReadCertificates returns the certificates that can be read from a file.
func ReadCertificates(file string) (certs []*x509.Certificate) {
	text, _ := osfile.ReadSmall(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, cert)
		}
	}
	return certs
}

// caHistory identifies the certificates that a CA's directory has issued, including under retired CAs.
type caHistory struct{ cas, issued []*x509.Certificate }

func readHistory(caDir string) caHistory {
	h := caHistory{cas: ReadCertificates(filepath.Join(caDir, CAFile))}
	for _, file := range GlobIn(caDir, issuedDir+"/*/*.pem") {
		h.issued = append(h.issued, ReadCertificates(file)...)
	}
	return h
}

func (h caHistory) hasIssued(cert *x509.Certificate) bool {
	return slices.ContainsFunc(h.issued, cert.Equal) ||
		slices.ContainsFunc(h.cas, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
}

// wroteCAFile reports whether a CA file contains only this directory's CAs and no other text.
func (h caHistory) wroteCAFile(file string) bool {
	text, _ := osfile.ReadSmall(file)
	var blocks []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, pem.EncodeToMemory(block)...)
	}
	return bytes.Equal(text, blocks) && !slices.ContainsFunc(ReadCertificates(file), func(ca *x509.Certificate) bool {
		return !slices.ContainsFunc(h.cas, ca.Equal) &&
			!slices.ContainsFunc(h.issued, func(cert *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
	})
}

// syncCAFiles copies the CAs and revocation lists to the nodes' directories.
func syncCAFiles(e *cmdenv.Env, caDir string, nodes []nodeDir) error {
	from := filepath.Join(caDir, CAFile)
	text, err := mtls.ReadTrust(from)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		err = errors.Join(err, syncFile(e, from, filepath.Join(n.path, CAFile), text, n.isWritten && n.hasOwnCAs))
	}
	return err
}

// syncGossipKeys copies the gossip key, if there is one, to the nodes' directories.
func syncGossipKeys(e *cmdenv.Env, caDir string, nodes []nodeDir) error {
	from := filepath.Join(caDir, GossipFile)
	text, err := osfile.ReadSmall(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("copy gossip key: %w", err)
	}
	if _, err := gossipkey.Parse(from, text); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	for _, n := range nodes {
		err = errors.Join(err, syncFile(e, from, filepath.Join(n.path, GossipFile), text, n.isWritten))
	}
	return err
}

// syncFile writes text to the file to, which is a copy of from. If weir did not write that copy
// (isOwn is false, or it is not a regular file), syncFile only warns that it is out of date. It
// overwrites the file in place to keep its owner and mode, because a node may be reading it.
func syncFile(e *cmdenv.Env, from, to string, text []byte, isOwn bool) error {
	if old, err := osfile.ReadSmall(to); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if info, err := os.Lstat(to); !isOwn || (err == nil && !info.Mode().IsRegular()) {
		e.PrintStatus("warning: %s differs from %s, and was left alone because weir did not write it: "+
			"update it before you copy it to a node", to, from)
		return nil
	}
	if err := os.WriteFile(to, text, 0o600); err != nil {
		return fmt.Errorf("update a copy of %s: %w; fix this and run `weir tls sync --dir %s`", from, err, filepath.Dir(from))
	}
	e.PrintStatus("updated %s", to)
	return nil
}
