//go:build linux

package chaostest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/backup"
)

// refusingBucket must be the last fault of a run, because afterwards the nodes store new files in
// the S3 bucket.
var refusingBucket = fault{"the bucket refuses writes", injection.refuseWrites}

func filesDir(n *local.Node) string { return filepath.Join(n.DataDir(), scheduler.FilesDir) }

// hangFilesDisk makes a node's directory of stored files hang, by mounting over it a FUSE file
// system that never answers. The fault lasts until a job with artifacts has succeeded.
func (s injection) hangFilesDisk(n *local.Node) {
	s.waitUntilNodeMayStop(n)
	s.Must(os.MkdirAll(filesDir(n), 0o700))
	fuse, err := syscall.Open("/dev/fuse", syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	s.Must(err)
	defer syscall.Close(fuse) // closing the device makes the hung calls fail
	s.Must(syscall.Mount("weir", filesDir(n), "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse)))
	defer func() { s.Must(syscall.Unmount(filesDir(n), syscall.MNT_DETACH)) }()
	s.waitForWarning("the disk does not answer")
	s.waitForNewArtifacts()
}

func (w *world) waitForWarning(text string) {
	w.waitFor(func() error {
		if slices.ContainsFunc(w.Nodes, func(n *local.Node) bool { return strings.Contains(w.status(n).Warning, text) }) {
			return nil
		}
		return fmt.Errorf("no node warns that %s", text)
	})
}

func (s injection) waitForNewArtifacts() {
	begun := time.Now().UnixMilli()
	s.waitFor(func() error {
		if s.load.lastWithArtifacts.Load().GetSubmittedMs() < begun {
			return errors.New("no new job has stored artifacts")
		}
		return nil
	})
}

func (w *world) listPiecePaths(n *local.Node) []string {
	paths, err := filepath.Glob(filepath.Join(filesDir(n), "*", "*.[0-9]"))
	w.Must(err)
	return paths
}

// recordOnlyCopies records the pieces that only the node which is about to be wiped has.
func (w *world) recordOnlyCopies(wiped *local.Node) {
	copies := map[string]int{}
	for _, n := range w.Nodes {
		for _, path := range w.listPiecePaths(n) {
			copies[filepath.Base(path)]++
		}
	}
	for _, path := range w.listPiecePaths(wiped) {
		if name := filepath.Base(path); copies[name] == 1 {
			w.wipedOut[name] = true
		}
	}
}

// flipBits silently corrupts up to ten stored pieces on one node. It never corrupts a piece twice,
// even on different nodes.
func (s injection) flipBits() {
	s.waitUntilNodeMayStop(s.node)
	paths := slices.DeleteFunc(s.listPiecePaths(s.node), func(path string) bool { return s.flipped[filepath.Base(path)] })
	for _, path := range paths[:min(len(paths), 10)] {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the node has just deleted the piece
		}
		s.Must(err)
		var first [1]byte
		_, err = f.ReadAt(first[:], 0)
		s.Must(err)
		_, err = f.WriteAt([]byte{first[0] ^ 1}, 0)
		s.Must(errors.Join(err, f.Close()))
		s.flipped[filepath.Base(path)] = true
	}
}

// replaceOtherNodes corrupts pieces on one node. It then wipes the two nodes with good copies, each
// as soon as weir raft may-stop allows.
func (s injection) replaceOtherNodes() {
	s.flipBits()
	for _, n := range slices.DeleteFunc(slices.Clone(s.Nodes), func(n *local.Node) bool { return n == s.node }) {
		s.waitUntilNodeMayStop(n)
		s.node = n
		s.wipeNode()
	}
}

// startBucket starts a fake S3 bucket. Processes that start afterwards trust its certificate. The
// nodes do not use the bucket yet.
func (w *world) startBucket() {
	pair, err := w.CA.Issue(mtls.Request{Role: mtls.RoleNode, Name: "bucket", Hosts: []string{address["clients"]}, Valid: 7 * 24 * time.Hour})
	w.Must(err)
	certificate, err := pair.TLS()
	w.Must(err)
	listener, err := net.Listen("tcp", address["clients"]+":0")
	w.Must(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: &w.bucket}, TLS: &tls.Config{Certificates: []tls.Certificate{certificate}}}
	server.StartTLS()
	w.t.Cleanup(server.Close)
	trusted := w.Path("bucket-ca.pem")
	w.Must(os.WriteFile(trusted, w.CA.CertPEM(), 0o644))
	w.t.Setenv("SSL_CERT_FILE", trusted)
	s3test.UseKeys(w.t, "any", "any")
	w.bucketURL = server.URL
}

// refuseWrites moves the cluster to the bucket, which then refuses writes until a node warns of that.
func (s injection) refuseWrites() {
	s.Flags = append(s.Flags, "--files-bucket", "s3://files/chaos", "--s3-endpoint", s.bucketURL)
	for _, n := range s.Nodes {
		s.waitUntilNodeMayStop(n)
		s.stopNode(n)
		s.startNode(n)
	}
	s.waitForNewArtifacts()
	s.bucket.SetFaults(s3test.Faults{WriteStatus: http.StatusForbidden})
	s.waitForWarning("the bucket for files does not work")
	s.holdFault()
	s.bucket.SetFaults(s3test.Faults{})
	s.waitForNewArtifacts()
}

// checkDiskUse waits until each node has exactly the pieces that the state refers to.
func (v *verdict) checkDiskUse() {
	var err error
	referencedAtFirst, _ := v.w.listReferencedPieces(v.w.readState())
	for begun, tick := time.Now(), time.Tick(2*time.Second); time.Since(begun) < testTimeout; <-tick {
		if err = v.w.compareDisks(referencedAtFirst); err == nil {
			return
		}
	}
	v.recordViolation(wrongDiskUse, "%v", err)
}

// compareDisks returns an error if a node lacks a piece that it needs, or has a piece that nothing
// refers to, not even the undo of a restore. It tolerates the pieces in referencedAtFirst: replaced
// caches keep expiring during the check, and their pieces are deleted only after two sweeps.
func (w *world) compareDisks(referencedAtFirst map[string]int64) (err error) {
	state := w.readState()
	sizes, needed := w.listReferencedPieces(state)
	for _, n := range w.Nodes {
		paths, _ := filepath.Glob(filepath.Join(filesDir(n), "*", "*")) // the pattern is valid
		found := map[string]bool{}
		for _, path := range paths {
			info, statErr := os.Stat(path)
			if statErr != nil {
				continue
			}
			size, isReferenced := sizes[info.Name()]
			found[info.Name()] = info.Size() == size
			_, wasReferenced := referencedAtFirst[info.Name()]
			bundleID, _, _ := strings.Cut(info.Name(), ".")
			if !isReferenced && !wasReferenced && !state.UndoNeedsBundle(bundleID) {
				err = errors.Join(err, fmt.Errorf("nothing refers to %s", path))
			}
		}
		if i := slices.IndexFunc(needed, func(name string) bool { return !found[name] }); i >= 0 {
			err = errors.Join(err, fmt.Errorf("%s lacks %s", n.Name, needed[i]))
		}
	}
	return err
}

// readState returns the cluster's state, from a new snapshot.
func (w *world) readState() *fsm.State {
	stream, err := w.AdminClient.Backups().Save(w.t.Context(), &pb.SaveSnapshotRequest{})
	w.Must(err)
	file, err := backup.Open(backup.Receive(stream))
	w.Must(err)
	defer file.Close()
	state, err := file.State()
	w.Must(err)
	return state
}

// listReferencedPieces returns the size of every piece that a node may have, and the names of the
// pieces that a node must have.
func (w *world) listReferencedPieces(state *fsm.State) (sizes map[string]int64, needed []string) {
	sizes = map[string]int64{}
	for b := range state.Bundles("") {
		for i, piece := range b.Manifest.Pieces {
			name := fmt.Sprint(b.Id, ".", i)
			sizes[name] = piece.StoredBytes
			// weir raft may-stop does not wait for caches, so a corrupted or wiped copy may have been the last.
			mayBeLost := b.Kind == pb.BundleKind_BUNDLE_CACHE && (w.flipped[name] || w.wipedOut[name])
			// Nodes do not replicate a cache that a newer one has replaced.
			if b.Committed && !b.InBucket && !b.Replaced && !mayBeLost {
				needed = append(needed, name)
			}
		}
	}
	return sizes, needed
}
