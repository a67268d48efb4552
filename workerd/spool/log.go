package spool

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"sync"

	"github.com/weirbuild/weir/proto/pb"
)

// Log is the log of one attempt. One goroutine writes; others may read at the same time.
type Log struct {
	id    ID
	spool *Spool

	queued bool // the log is in spool.changed; guarded by spool.mu

	mu            sync.RWMutex
	file          backing // nil until Create has made it
	size          int64
	hash          hash.Hash // of the first size bytes; nil after a restart, until needed
	crc           uint32    // CRC-32C of the same bytes
	hasChecksum   bool      // crc covers the finished log
	end           End       // valid once finished
	finished      bool      // nothing more can be written
	dropped       bool      // the log was deleted, and writes are ignored
	finishPending bool      // Finish failed for lack of disk space
	dirty         bool      // changed since the last sync
	times         logTimes
	truncation    *truncation // nil: the log was not cut off
	loss          pb.LogLoss
}

// ID names the log.
func (l *Log) ID() ID { return l.id }

func (l *Log) attachFile(file backing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file = file
	l.dirty = true
}

// Write appends p, which then survives a crash of the process. A full spool, or a full or broken
// disk, does not fail a build: the log is truncated (see [Log.Cut]), and Write still succeeds.
func (l *Log) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	n, err := l.write(p)
	if n > 0 {
		l.spool.markChanged(l)
	}
	return n, err
}

func (l *Log) write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.dropped:
		return len(p), nil
	case l.finished:
		return 0, fmt.Errorf("write log of lease %d: %w", l.id.Lease, ErrFinished)
	}
	if err := l.restoreHash(); err != nil {
		return 0, err
	}
	if l.truncation != nil {
		l.truncation.saveLastWrite(p)
	} else if n, err := l.appendWithinBudget(p); err != nil {
		l.truncate(err)
		l.truncation.saveLastWrite(p[n:])
	}
	return len(p), nil
}

// appendWithinBudget appends p if the spool's limit allows all of it; mu is held.
func (l *Log) appendWithinBudget(p []byte) (int, error) {
	if err := l.spool.reserveBytes(int64(len(p))); err != nil {
		return 0, err
	}
	n, err := l.appendBytes(p, false)
	l.spool.releaseBytes(int64(len(p) - n))
	return n, err
}

// appendBytes appends to the file; mu is held.
func (l *Log) appendBytes(p []byte, last bool) (int, error) {
	n, err := l.file.append(p, last)
	l.recordTime(p[:n])
	l.hash.Write(p[:n])
	l.crc = crc32.Update(l.crc, castagnoli, p[:n])
	l.size += int64(n)
	l.dirty = true
	return n, err
}

// restoreHash reads a log from before a restart, to continue its digest.
func (l *Log) restoreHash() error {
	if l.hash != nil {
		return nil
	}
	h := sha256.New()
	crc := crc32.New(castagnoli)
	if _, err := io.Copy(io.MultiWriter(h, crc), io.NewSectionReader(readerAt(l.file.readAt), 0, l.size)); err != nil {
		return fmt.Errorf("read back log of lease %d: %w", l.id.Lease, err)
	}
	l.hash = h
	l.crc = crc.Sum32()
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type readerAt func(p []byte, off int64) (int, error)

func (r readerAt) ReadAt(p []byte, off int64) (int, error) { return r(p, off) }

// Finish ends the log, and returns its length and digest. If the disk is too full for its
// last line, a later Sync finishes it. After any other disk error, the log is finished
// all the same and can be sent. Finishing twice is harmless.
func (l *Log) Finish() (End, error) {
	end, err := l.finish()
	l.spool.markChanged(l)
	return end, err
}

func (l *Log) finish() (End, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.finished || l.dropped {
		return l.end, nil
	}
	if err := l.restoreHash(); err != nil {
		return End{}, err
	}
	if err := l.writeLastLine(); err != nil {
		l.finishPending = true
		return End{}, fmt.Errorf("finish log of lease %d: %w", l.id.Lease, err)
	}
	end := End{Bytes: l.size}
	l.hash.Sum(end.SHA256[:0])
	err := l.file.finish(end)
	if err != nil { // The log still counts as finished. After a restart, Finish is called again.
		err = fmt.Errorf("finish log of lease %d: %w", l.id.Lease, err)
	}
	l.end = end
	l.finished = true
	l.dirty = true
	l.hash = nil
	l.hasChecksum = true
	l.finishPending = false
	return end, err
}

// Close finishes the log.
func (l *Log) Close() error {
	_, err := l.Finish()
	return err
}

// Size is how many bytes the log has.
func (l *Log) Size() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.size
}

// End returns a finished log's length and digest; ok is false while it may still grow.
func (l *Log) End() (end End, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.end, l.finished
}

// Checksum returns the CRC-32C of a finished log's bytes as they were written, so that
// readers can detect a disk that changed them. ok is false while the log may still grow,
// and after a restart.
func (l *Log) Checksum() (sum uint32, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.crc, l.hasChecksum
}

// ReadAt reads from offset off. It returns io.EOF at the log's current end, and for a
// dropped log.
func (l *Log) ReadAt(p []byte, off int64) (int, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.dropped || off >= l.size {
		return 0, io.EOF
	}
	short := int64(len(p)) > l.size-off
	if short {
		p = p[:l.size-off]
	}
	n, err := l.file.readAt(p, off)
	if err != nil && !(errors.Is(err, io.EOF) && n == len(p)) {
		return n, fmt.Errorf("read log of lease %d: %w", l.id.Lease, err)
	}
	if short {
		return n, io.EOF
	}
	return n, nil
}

// deleteFile deletes the log and returns how many bytes that frees.
func (l *Log) deleteFile() (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dropped {
		return 0, nil
	}
	size := l.size
	l.dropped = true
	l.size = 0
	l.hash = nil
	l.dirty = false
	if l.file == nil {
		return size, nil
	}
	return size, errors.Join(l.removeTimes(), l.file.remove())
}

// retryFinish finishes a log that could not be finished before.
func (l *Log) retryFinish() error {
	l.mu.RLock()
	owes := l.finishPending && !l.dropped
	l.mu.RUnlock()
	if !owes {
		return nil
	}
	_, err := l.Finish()
	return err
}

// sync makes the log durable if it changed; done reports whether it did. The lock is not
// held meanwhile, so that a slow disk does not block the build.
func (l *Log) sync() (done bool, err error) {
	l.mu.Lock()
	file := l.file
	dirty := l.dirty && !l.dropped
	l.dirty = false
	l.saveTimes()
	l.mu.Unlock()
	if !dirty || file == nil {
		return false, nil
	}
	if err := file.sync(); err != nil {
		l.mu.Lock()
		l.dirty = !l.dropped
		l.mu.Unlock()
		return true, err
	}
	return true, nil
}

func (l *Log) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	return l.file.close()
}
