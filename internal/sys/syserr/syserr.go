// Package syserr recognises errors of the operating system. On Windows, names such as syscall.ENOSPC
// compile, but the system never returns them.
package syserr

import (
	"errors"
	"slices"
)

// IsDiskFull reports whether a disk is full or a quota is exceeded.
func IsDiskFull(err error) bool { return isOneOf(err, diskFull) }

// IsExhausted reports whether a disk is full, broken or read-only, or the machine is short of memory
// or open files.
func IsExhausted(err error) bool { return IsDiskFull(err) || isOneOf(err, exhausted) }

// IsConnectionRefused reports whether nothing listens at an address.
func IsConnectionRefused(err error) bool { return errors.Is(err, connectionRefused) }

// IsAddressInUse reports whether something else listens at an address.
func IsAddressInUse(err error) bool { return errors.Is(err, addressInUse) }

func isOneOf(err error, all []error) bool {
	return slices.ContainsFunc(all, func(one error) bool { return errors.Is(err, one) })
}
