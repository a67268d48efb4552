// Package misconfig marks errors that only the operator can fix. The worker then exits
// with a code that tells service managers not to restart it. Errors that a restart may
// fix must not be marked.
package misconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// Error means that a worker cannot start until someone changes its settings, a file that
// they name, or that file's permissions.
type Error struct{ err error }

func (e *Error) Error() string { return e.err.Error() }
func (e *Error) Unwrap() error { return e.err }

// Errorf is like fmt.Errorf, but returns an *Error.
func Errorf(format string, args ...any) error { return &Error{fmt.Errorf(format, args...)} }

// Path marks the error of an operation on a configured path if the operation is not permitted. It does
// not mark a missing file or a full disk, since a disk may be mounted or freed later.
func Path(err error) error {
	for _, why := range []error{fs.ErrPermission, syscall.ENOTDIR, syscall.EROFS} {
		if errors.Is(err, why) {
			return &Error{err}
		}
	}
	return err
}

// Is reports whether err is or wraps an *Error.
func Is(err error) bool {
	_, is := errors.AsType[*Error](err)
	return is
}
