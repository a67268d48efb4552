package files

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

const (
	// reserveBytes, or a tenth of the disk if that is less, stay free for Raft and the build logs.
	reserveBytes = 2 << 30
	// troubleTimeout is how long a failed write is reported if no other write follows.
	troubleTimeout = 10 * time.Minute
	// spoolTimeout is the age at which a temporary file counts as abandoned. Such files can remain
	// after a disk has hung.
	spoolTimeout = callerStallTimeout + pieceTimeout
)

var (
	errDamaged = errors.New("its size or SHA-256 digest differs from the manifest's")

	pieceFileName = lazyregexp.New(`^([0-9a-f]{32})\.[0-9]{1,4}$`)
	spoolFileName = lazyregexp.New(`^incoming-[0-9]+$`)
)

// disk keeps each piece in a file named CLUSTER/BUNDLE.NUMBER. A file with such a name is whole and synced.
// Every system call goes through the watchdog.
type disk struct {
	root     string
	cluster  func() string
	openedAt time.Time
	watchdog *watchdog
	space    atomic.Pointer[osfile.Disk]  // the file system's last measured size and free space; nil: unknown
	failure  atomic.Pointer[writeFailure] // the last write's failure; nil if it succeeded
	onDamage func(pieceID, error)         // called for each damaged piece that was dropped

	imitatedBytes int64 // for tests: the size of a simulated disk; 0: use the real disk

	mu        sync.Mutex
	lastCheck map[string]*bundleCheck // by bundle: the call of findMissing that began last
	// by bundle: possibly damaged pieces, which count as stored only once their digest is verified
	doubted map[string]map[uint32]bool
}

// bundleCheck is the result of one call of findMissing. Each call writes only its own result. So that result
// has no effect if a piece was dropped, or a later call began, in the meantime.
type bundleCheck struct {
	isWhole bool // the call has ended, and found all pieces
}

type writeFailure struct {
	err error
	at  time.Time
}

func newDisk(root string, cluster func() string) *disk {
	return &disk{
		root: root, cluster: cluster, openedAt: time.Now(), watchdog: newWatchdog(), onDamage: func(pieceID, error) {},
		lastCheck: map[string]*bundleCheck{}, doubted: map[string]map[uint32]bool{},
	}
}

func (d *disk) dir() string { return filepath.Join(d.root, d.cluster()) }

func (d *disk) pathIn(cluster string, p pieceID) string {
	return filepath.Join(d.root, cluster, fmt.Sprintf("%s.%d", p.bundle.Id, p.number))
}

func (d *disk) path(p pieceID) string { return d.pathIn(d.cluster(), p) }

// watch measures the disk periodically until ctx ends, which also detects a hanging disk. While the
// disk hangs, it probes it with writes instead.
func (d *disk) watch(ctx context.Context) error {
	for {
		interval := d.watchdog.timeout / 5
		if d.watchdog.isHanging() {
			interval = d.watchdog.timeout
			d.watchdog.startProbe(d.writeProbe)
		} else if space, err := callDisk(ctx, d.watchdog, d.watchdog.timeout, d.measureSpace); err == nil {
			d.space.Store(&space)
		}
		if err := retry.Sleep(ctx, interval); err != nil {
			return err
		}
	}
}

// writeProbe creates and removes a file, and so blocks until the disk answers a write, even with an
// error. A read would not do, since a frozen disk still answers reads.
func (d *disk) writeProbe() {
	if f, err := os.CreateTemp(d.dir(), "incoming-"); err == nil {
		f.Close()
		_ = os.Remove(f.Name()) // if this fails, a sweep removes the file
	}
}

// lastSpace returns the disk's last measured size and free space, or zeros if it has not been
// measured yet.
func (d *disk) lastSpace() osfile.Disk {
	if space := d.space.Load(); space != nil {
		return *space
	}
	return osfile.Disk{}
}

// reserveOf returns how much of a disk stays free for Raft and the build logs.
func reserveOf(space osfile.Disk) int64 { return min(reserveBytes, space.Size/10) }

// imitateSpace returns, for tests, the space of a simulated disk of imitatedBytes that holds only
// this cluster's files.
func (d *disk) imitateSpace() osfile.Disk {
	space := osfile.Disk{Size: d.imitatedBytes, Free: d.imitatedBytes}
	entries, _ := os.ReadDir(d.dir()) // the directory may not exist
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			space.Free -= info.Size()
		}
	}
	return space
}

// measureSpace returns the size and free space of the file system. It works even before d.root
// exists.
func (d *disk) measureSpace() (osfile.Disk, error) {
	if d.imitatedBytes > 0 {
		return d.imitateSpace(), nil
	}
	if space, err := osfile.StatDisk(d.root); err == nil {
		return space, nil
	}
	return osfile.StatDisk(filepath.Dir(d.root))
}

func (d *disk) makeDir() error {
	if _, err := os.Stat(d.dir()); err == nil {
		return nil
	}
	if err := os.MkdirAll(d.dir(), 0o700); err != nil {
		return err
	}
	return errors.Join(osfile.SyncDir(d.root), osfile.SyncDir(filepath.Dir(d.root)))
}

// createFile makes a temporary file for a piece, if the disk has room for it.
func (d *disk) createFile(size int64) (*watchedFile, error) {
	return callDisk(context.Background(), d.watchdog, d.watchdog.timeout, func() (*watchedFile, error) {
		space, err := d.measureSpace()
		if reserve := reserveOf(space); err == nil && space.Size > 0 && space.Free-size < reserve {
			return nil, fmt.Errorf("%w: the last %s of the disk are kept for the cluster's state and build logs",
				syscall.ENOSPC, bytesize.Rounded(reserve))
		}
		if err := d.makeDir(); err != nil {
			return nil, err
		}
		f, err := os.CreateTemp(d.dir(), "incoming-")
		if err != nil {
			return nil, err
		}
		return &watchedFile{f, d.watchdog}, nil
	})
}

// keepFile makes a temporary file the durable copy of a piece.
func (d *disk) keepFile(f *watchedFile, p pieceID) error {
	return d.watchdog.runCall(slowCallFactor*d.watchdog.timeout, func() error {
		if err := f.file.Sync(); err != nil {
			return err
		}
		if err := os.Rename(f.file.Name(), d.path(p)); err != nil {
			return err
		}
		if err := osfile.SyncDir(d.dir()); err != nil {
			return errors.Join(err, d.dropPiece(p))
		}
		return nil
	})
}

// noteWrite records how an attempt to store a piece ended, and returns err.
func (d *disk) noteWrite(err error) error {
	if err == nil {
		d.failure.Store(nil)
	} else if !errors.Is(err, errDiskHangs) { // the watchdog tracks a hanging disk, and knows when it recovers
		d.failure.Store(&writeFailure{err, time.Now()})
	}
	return err
}

// recentFailure returns why the last piece could not be stored, or nil.
func (d *disk) recentFailure() error {
	if d.watchdog.isHanging() {
		return errDiskHangs
	}
	if f := d.failure.Load(); f != nil && time.Since(f.at) < troubleTimeout {
		return f.err
	}
	return nil
}

// hasPiece reports whether a cluster's directory has a file with the size of a piece. It fails only if
// the disk hangs, or ctx ends.
func (d *disk) hasPiece(ctx context.Context, cluster string, p pieceID) (bool, error) {
	return callDisk(ctx, d.watchdog, d.watchdog.timeout, func() (bool, error) {
		info, err := os.Stat(d.pathIn(cluster, p))
		return err == nil && info.Mode().IsRegular() && info.Size() == p.record().StoredBytes, nil
	})
}

// openPiece opens a piece, and drops it if its digest is wrong. A file of another size counts as missing,
// not as damaged: an operator may still be copying it.
func (d *disk) openPiece(ctx context.Context, p pieceID) (*watchedFile, error) {
	if has, err := d.hasPiece(ctx, d.cluster(), p); !has {
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	file, err := callDisk(context.Background(), d.watchdog, d.watchdog.timeout, func() (*os.File, error) { return os.Open(d.path(p)) })
	if err != nil {
		return nil, err
	}
	f := &watchedFile{file, d.watchdog}
	sum := sha256.New()
	size := p.record().StoredBytes
	if _, err = io.CopyBuffer(sum, io.NewSectionReader(f, 0, size), make([]byte, min(size, chunkBytes))); err == nil &&
		!bytes.Equal(sum.Sum(nil), p.record().Sha256) {
		err = errDamaged
	}
	if err != nil {
		f.close()
		if errors.Is(err, errDamaged) {
			d.onDamage(p, errors.Join(err, d.dropPiece(p)))
		}
		return nil, err
	}
	return f, nil
}

func (d *disk) dropPiece(p pieceID) error {
	defer d.forgetBundle(p.bundle.Id)
	if err := d.removeFile(filepath.Base(d.path(p))); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// findMissing looks for the pieces of a bundle, and returns those that are not there or not usable.
func (d *disk) findMissing(ctx context.Context, b *fsm.Bundle) (_ []uint32, err error) {
	check := &bundleCheck{}
	d.mu.Lock()
	d.lastCheck[b.Id] = check
	d.mu.Unlock()
	missing := selectPieces(b, func(p pieceID) (lacks bool) {
		has := false
		if err == nil {
			has, err = d.hasUsablePiece(ctx, p)
		}
		return !has
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	check.isWhole = len(missing) == 0
	return missing, err
}

// recallMissing is like findMissing, but skips a bundle that had all its pieces at the last check.
func (d *disk) recallMissing(ctx context.Context, b *fsm.Bundle) ([]uint32, error) {
	d.mu.Lock()
	check := d.lastCheck[b.Id]
	isWhole := check != nil && check.isWhole
	d.mu.Unlock()
	if isWhole {
		return nil, nil
	}
	return d.findMissing(ctx, b)
}

// forgetBundle makes recallMissing look at a bundle again.
func (d *disk) forgetBundle(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.lastCheck, id)
}

// forgetWhole makes recallMissing look at every bundle again.
func (d *disk) forgetWhole() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.lastCheck)
}

func (d *disk) readDir(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	return callDisk(ctx, d.watchdog, slowCallFactor*d.watchdog.timeout, func() ([]fs.DirEntry, error) { return os.ReadDir(dir) })
}

// listClusters returns the names of the clusters that have a directory here.
func (d *disk) listClusters(ctx context.Context) (names []string) {
	entries, _ := d.readDir(ctx, d.root) // the directory may not exist
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// adoptPiece links a piece from the directory of another cluster, if one has it.
func (d *disk) adoptPiece(ctx context.Context, p pieceID, clusters []string) bool {
	for _, cluster := range clusters {
		link := func() error { return cmp.Or(d.makeDir(), os.Link(d.pathIn(cluster, p), d.path(p))) }
		if has, _ := d.hasPiece(ctx, cluster, p); has && d.watchdog.runCall(d.watchdog.timeout, link) == nil {
			return true
		}
	}
	return false
}

// listFiles returns the names of this cluster's pieces, by bundle. It removes abandoned temporary files,
// and ignores files that weir did not make.
func (d *disk) listFiles(ctx context.Context) (map[string][]string, error) {
	entries, err := d.readDir(ctx, d.dir())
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
		} else if spoolFileName.MatchString(e.Name()) && d.isAbandoned(ctx, e) {
			_ = d.removeFile(e.Name()) // the next sweep tries again
		}
	}
	return names, err
}

func (d *disk) isAbandoned(ctx context.Context, spool fs.DirEntry) bool {
	info, err := callDisk(ctx, d.watchdog, d.watchdog.timeout, spool.Info)
	return err == nil && (info.ModTime().Before(d.openedAt) || time.Since(info.ModTime()) > spoolTimeout)
}

func (d *disk) removeFile(name string) error {
	return d.watchdog.runCall(d.watchdog.timeout, func() error { return os.Remove(filepath.Join(d.dir(), name)) })
}
