package files

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/fsutil"
)

const (
	// reserveBytes, or a tenth of the disk if that is less, stay free for Raft and the build logs.
	reserveBytes = 2 << 30
	// troubleTimeout is how long a failed write is reported if no other write follows.
	troubleTimeout = 10 * time.Minute
)

var (
	errDamaged = errors.New("its size or SHA-256 digest differs from the manifest's")

	pieceFileName = regexp.MustCompile(`^([0-9a-f]{32})\.[0-9]{1,4}$`)
	spoolFileName = regexp.MustCompile(`^incoming-[0-9]+$`)
)

// disk keeps each piece in a file named CLUSTER/BUNDLE.NUMBER. A file with such a name is whole and synced.
type disk struct {
	root     string
	cluster  func() string
	openedAt time.Time
	failure  atomic.Pointer[writeFailure] // nil: the last piece was stored

	mu    sync.Mutex
	whole map[string]bool // bundles whose pieces were all there when they were last looked for
}

type writeFailure struct {
	err error
	at  time.Time
}

func newDisk(root string, cluster func() string) *disk {
	return &disk{root: root, cluster: cluster, openedAt: time.Now(), whole: map[string]bool{}}
}

func (d *disk) dir() string { return filepath.Join(d.root, d.cluster()) }

func (d *disk) pathIn(cluster string, p pieceID) string {
	return filepath.Join(d.root, cluster, fmt.Sprintf("%s.%d", p.bundle.Id, p.number))
}

func (d *disk) path(p pieceID) string { return d.pathIn(d.cluster(), p) }

// measureSpace also works before the directory exists.
func (d *disk) measureSpace() (fsutil.Disk, error) {
	if space, err := fsutil.StatDisk(d.root); err == nil {
		return space, nil
	}
	return fsutil.StatDisk(filepath.Dir(d.root))
}

func (d *disk) makeDir() error {
	if _, err := os.Stat(d.dir()); err == nil {
		return nil
	}
	if err := os.MkdirAll(d.dir(), 0o700); err != nil {
		return err
	}
	return errors.Join(fsutil.SyncDir(d.root), fsutil.SyncDir(filepath.Dir(d.root)))
}

// createFile makes a temporary file for a piece, if the disk has room for it.
func (d *disk) createFile(size int64) (*os.File, error) {
	space, err := d.measureSpace()
	if reserve := min(reserveBytes, space.Size/10); err == nil && space.Size > 0 && space.Free-size < reserve {
		return nil, fmt.Errorf("%w: the last %s of the disk are kept for the cluster's state and build logs", syscall.ENOSPC, bytesize.Rounded(reserve))
	}
	if err := d.makeDir(); err != nil {
		return nil, err
	}
	return os.CreateTemp(d.dir(), "incoming-")
}

// keepFile makes a temporary file the durable copy of a piece.
func (d *disk) keepFile(f *os.File, p pieceID) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), d.path(p)); err != nil {
		return err
	}
	if err := fsutil.SyncDir(d.dir()); err != nil {
		return errors.Join(err, d.dropPiece(p))
	}
	return nil
}

// noteWrite records how an attempt to store a piece ended, and returns err.
func (d *disk) noteWrite(err error) error {
	if err == nil {
		d.failure.Store(nil)
	} else {
		d.failure.Store(&writeFailure{err, time.Now()})
	}
	return err
}

// recentFailure returns why the last piece could not be stored, or nil.
func (d *disk) recentFailure() error {
	if f := d.failure.Load(); f != nil && time.Since(f.at) < troubleTimeout {
		return f.err
	}
	return nil
}

// openPiece opens a piece and checks its digest.
func (d *disk) openPiece(p pieceID) (*os.File, error) {
	f, err := os.Open(d.path(p))
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, io.LimitReader(f, p.record().StoredBytes+1)); err == nil && !bytes.Equal(sum.Sum(nil), p.record().Sha256) {
		err = errDamaged
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (d *disk) dropPiece(p pieceID) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.whole, p.bundle.Id)
	if err := os.Remove(d.path(p)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// findMissing looks for the pieces of a bundle, and returns those that are not there.
func (d *disk) findMissing(b *fsm.Bundle) []uint32 {
	d.mu.Lock()
	d.whole[b.Id] = false
	d.mu.Unlock()
	missing := selectPieces(b, func(p pieceID) bool {
		info, err := os.Stat(d.path(p))
		return err != nil || !info.Mode().IsRegular() || info.Size() != p.record().StoredBytes
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, isUndisturbed := d.whole[b.Id]; isUndisturbed {
		d.whole[b.Id] = len(missing) == 0
	}
	return missing
}

// recallMissing is findMissing, but does not look again at a bundle that was whole.
func (d *disk) recallMissing(b *fsm.Bundle) []uint32 {
	d.mu.Lock()
	isWhole := d.whole[b.Id]
	d.mu.Unlock()
	if isWhole {
		return nil
	}
	return d.findMissing(b)
}

// forgetWhole makes recallMissing look at every bundle again.
func (d *disk) forgetWhole() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.whole)
}

// listClusters returns the names of the clusters that have a directory here.
func (d *disk) listClusters() (names []string) {
	entries, _ := os.ReadDir(d.root) // the directory may not exist
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// adoptPiece links a piece from the directory of another cluster, if one has it.
func (d *disk) adoptPiece(p pieceID, clusters []string) bool {
	for _, cluster := range clusters {
		if d.makeDir() == nil && os.Link(d.pathIn(cluster, p), d.path(p)) == nil {
			return true
		}
	}
	return false
}

// listFiles returns the names of this cluster's pieces, by bundle. It removes the temporary files of
// earlier processes, and ignores files that weir did not make.
func (d *disk) listFiles() (map[string][]string, error) {
	entries, err := os.ReadDir(d.dir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	names := map[string][]string{}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		if match := pieceFileName.FindStringSubmatch(e.Name()); match != nil {
			names[match[1]] = append(names[match[1]], e.Name())
		} else if info, err := e.Info(); err == nil && spoolFileName.MatchString(e.Name()) && info.ModTime().Before(d.openedAt) {
			_ = d.removeFile(e.Name()) // the next sweep tries again
		}
	}
	return names, err
}

func (d *disk) removeFile(name string) error { return os.Remove(filepath.Join(d.dir(), name)) }
