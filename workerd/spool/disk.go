package spool

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// directory holds one file for each log. The file's name has all metadata:
// LEASE-JOB-ATTEMPT.open while the log grows, then LEASE-JOB-ATTEMPT-BYTES-SHA256.log.
// The rename that finishes a log is atomic.
type directory struct{ path string }

func (d directory) String() string { return strconv.Quote(d.path) }

func (d directory) create(id ID) (backing, error) {
	name := openName(id)
	_ = os.Mkdir(d.path, 0o700) // in case an operator has deleted the spool; OpenFile reports a failure
	f, err := osfile.OpenFile(filepath.Join(d.path, name), os.O_RDWR|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	created := &file{dir: d.path, id: id, name: name, f: f}
	if err := created.reserveAhead(0); err != nil {
		return nil, errors.Join(err, created.remove())
	}
	return created, nil
}

func (d directory) syncNames() error { return osfile.SyncDir(d.path) }

func openName(id ID) string { return fmt.Sprintf("%d-%d-%d.open", id.Lease, id.Job, id.Attempt) }

func finishedName(id ID, end End) string {
	return fmt.Sprintf("%d-%d-%d-%d-%x.log", id.Lease, id.Job, id.Attempt, end.Bytes, end.SHA256)
}

// parseName is the inverse of openName and finishedName. ok is false if the file is not a
// log.
func parseName(name string) (id ID, end End, finished, ok bool) {
	stem, finished := strings.CutSuffix(name, ".log")
	if !finished {
		if stem, ok = strings.CutSuffix(name, ".open"); !ok {
			return ID{}, End{}, false, false
		}
	}
	parts := strings.Split(stem, "-")
	wantedParts := 3
	if finished {
		wantedParts = 5
	}
	if len(parts) != wantedParts {
		return ID{}, End{}, false, false
	}
	lease, err1 := strconv.ParseUint(parts[0], 10, 64)
	job, err2 := strconv.ParseUint(parts[1], 10, 64)
	attempt, err3 := strconv.ParseUint(parts[2], 10, 32)
	id = ID{Lease: lease, Job: job, Attempt: uint32(attempt)}
	if finished {
		var err4, err5 error
		end.Bytes, err4 = strconv.ParseInt(parts[3], 10, 64)
		_, err5 = hex.Decode(end.SHA256[:], []byte(parts[4][:min(len(parts[4]), 2*len(end.SHA256))]))
		err3 = errors.Join(err3, err4, err5)
	}
	want := openName(id)
	if finished {
		want = finishedName(id, end)
	}
	return id, end, finished, errors.Join(err1, err2, err3) == nil && want == name
}

// file is a log on disk. It stays open only while the log grows, so that many waiting
// logs need no file descriptors.
type file struct {
	dir string
	id  ID

	mu   sync.Mutex // guards name, since sync runs concurrently with other methods
	name string
	f    *os.File

	size       int64 // while f is open
	reservedTo int64 // space is reserved up to this offset
}

func (f *file) path() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return filepath.Join(f.dir, f.name)
}

func (f *file) append(p []byte, last bool) (int, error) {
	if f.f == nil { // The log was begun before a restart.
		if err := f.open(); err != nil {
			return 0, err
		}
	}
	if !last {
		if err := f.reserveAhead(int64(len(p))); err != nil {
			return 0, err
		}
	}
	n, err := f.f.Write(p)
	f.size += int64(n)
	return n, err
}

func (f *file) open() error {
	opened, err := osfile.OpenFile(f.path(), os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := opened.Stat()
	if err != nil {
		return errors.Join(err, opened.Close())
	}
	f.f = opened
	f.size = info.Size()
	f.reservedTo = 0
	return nil
}

// reserveAhead reserves disk space for n bytes and the log's tail, in steps that grow with the
// log.
func (f *file) reserveAhead(n int64) error {
	need := f.size + n + tailReserve
	if need <= f.reservedTo {
		return nil
	}
	reservedTo, err := diskspace.Reserve(f.f, need+min(f.size, maxAhead))
	if diskspace.IsFull(err) {
		reservedTo, err = diskspace.Reserve(f.f, need)
	}
	if err != nil {
		return err
	}
	f.reservedTo = reservedTo
	return nil
}

// maxAhead limits how much space is reserved in advance.
const maxAhead = 1 << 20

func (f *file) readAt(p []byte, off int64) (int, error) {
	if f.f != nil {
		return f.f.ReadAt(p, off)
	}
	r, err := osfile.OpenFile(f.path(), os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	n, err := r.ReadAt(p, off)
	return n, errors.Join(err, r.Close())
}

func (f *file) finish(end End) error {
	if err := f.releaseReserved(end); err != nil {
		return err
	}
	from := f.path()
	name := finishedName(f.id, end)
	if err := os.Rename(from, filepath.Join(f.dir, name)); err != nil {
		return err
	}
	f.mu.Lock()
	f.name = name
	f.mu.Unlock()
	return f.close()
}

// releaseReserved releases reserved space that the log did not need.
func (f *file) releaseReserved(end End) error {
	if f.f == nil || f.reservedTo == 0 {
		return nil
	}
	f.reservedTo = 0
	return f.f.Truncate(end.Bytes)
}

func (f *file) remove() error {
	err := f.close()
	if e := os.Remove(f.path()); e != nil && !errors.Is(e, fs.ErrNotExist) {
		err = errors.Join(err, e)
	}
	return err
}

func (f *file) close() error {
	if f.f == nil {
		return nil
	}
	opened := f.f
	f.f = nil
	return opened.Close()
}

// sync syncs the log's file through a file descriptor of its own. If the file was renamed
// meanwhile, it tries the new name; if it was removed, there is nothing to sync.
func (f *file) sync() error {
	err := osfile.SyncFile(f.path())
	if errors.Is(err, fs.ErrNotExist) {
		err = osfile.SyncFile(f.path())
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

var _ io.WriteCloser = (*Log)(nil)
