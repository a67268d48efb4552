package storage

import (
	bolterrors "go.etcd.io/bbolt/errors"

	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// ErrClosed is the error of a write that was given up because the node stops.
var ErrClosed = errors.New("the node has been stopped")

// ResetHint is the advice for a node whose data cannot be used.
const ResetHint = "run 'weir server reset', then start the node: it copies the data from the other nodes"

// ConfigError is a mistake in a node's configuration: starting the node again unchanged does
// not help.
type ConfigError struct{ Err error }

func (e *ConfigError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *ConfigError) Unwrap() error { return e.Err }

func configError(format string, args ...any) error { return &ConfigError{fmt.Errorf(format, args...)} }

// ExplainDisk wraps a file system error, and adds advice for the operator.
func ExplainDisk(operation, path string, err error) error {
	way := ""
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		way = ": the disk is full; make room (nothing is lost) and start again"
	case errors.Is(err, fs.ErrPermission):
		way = ": the node's user must own the directory"
	case errors.Is(err, syscall.EROFS):
		way = ": the file system is read-only, often after a disk error; check the disk"
	}
	return fmt.Errorf("%s %s: %w%s", operation, path, err, way)
}

// ExplainStore wraps the error of an unusable store, and adds advice for the operator.
func ExplainStore(operation, path string, err error) error {
	if errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("%s %s: another process has it open", operation, path)
	}
	if explained := ExplainDisk(operation, path, err); explained.Error() != fmt.Sprintf("%s %s: %v", operation, path, err) {
		return explained
	}
	return fmt.Errorf("%s %s: %w: it is damaged: %s", operation, path, err, ResetHint)
}
