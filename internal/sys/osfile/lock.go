package osfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// The two ways to hold a lock.
const (
	Shared = iota + 1
	Exclusive
)

// ErrBusy is returned by Try if the lock is taken.
var ErrBusy = errors.New("it is in use")

// Try takes an exclusive lock if it is free.
func Try(ctx context.Context, path string) (unlock func(), err error) {
	return Lock(ctx, path, Exclusive, func() error { return ErrBusy })
}

// TryLockFile locks an open file or directory exclusively until it is closed. If another process holds
// the lock, the error is syscall.EWOULDBLOCK. Unlike with Try, the file must never be deleted. Windows
// cannot lock directories.
func TryLockFile(f *os.File) error {
	return tryLock(f, Exclusive)
}

// UnlockAndClose releases a file's lock at once. After Close alone, a child that is being started would hold the
// lock until its exec.
func UnlockAndClose(f *os.File) error {
	releaseLock(f)
	return f.Close()
}

// pollInterval is how often a taken lock is tried again.
const pollInterval = 20 * time.Millisecond

// Lock locks the file at path, waiting until ctx ends. If the lock is taken, Lock calls waits once
// before it waits, and gives up if waits returns an error. A lock is released when its process
// exits. The holder of an exclusive lock may delete the file.
func Lock(ctx context.Context, path string, how int, waits func() error) (unlock func(), err error) {
	for {
		f, err := openAndLock(ctx, path, how, waits)
		if err != nil {
			return nil, err
		}
		if isFileAtPath(f, path) {
			return func() { _ = UnlockAndClose(f) }, nil // nothing was written
		}
		f.Close() // the file was deleted meanwhile: lock the new one
	}
}

func isFileAtPath(f *os.File, path string) bool {
	held, err1 := f.Stat()
	named, err2 := os.Stat(path)
	return err1 == nil && err2 == nil && os.SameFile(held, named)
}

func openAndLock(ctx context.Context, path string, how int, waits func() error) (*os.File, error) {
	f, err := OpenFile(path, os.O_RDWR|os.O_CREATE|noFollow, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	tick := time.Tick(pollInterval)
	for {
		err := tryLock(f, how)
		switch {
		case err == nil:
			return f, nil
		case errors.Is(err, syscall.EINTR):
			continue
		case !errors.Is(err, syscall.EWOULDBLOCK):
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		if waits != nil {
			if err := waits(); err != nil {
				f.Close()
				return nil, err
			}
			waits = nil
		}
		select {
		case <-tick:
		case <-ctx.Done():
			f.Close()
			return nil, fmt.Errorf("wait for lock %s: %w", path, context.Cause(ctx))
		}
	}
}
