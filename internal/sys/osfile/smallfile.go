package osfile

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// This file reads user-specified files that weir loads in full, such as settings,
// certificates and keys. A wrong name, of a disk image or of /dev/zero, gives an error instead of
// using up the memory.

// MaxSmallBytes is the size of the largest file that ReadSmall accepts.
const MaxSmallBytes = 1 << 20

// MaxListBytes is the size of the largest file that may grow with a repository or a CI run, and is loaded in full.
const MaxListBytes = 64 << 20

// ErrTooLarge is in the error for a file that exceeds its limit.
var ErrTooLarge = errors.New("too large")

// ReadSmall is like os.ReadFile, but refuses a file of more than MaxSmallBytes.
func ReadSmall(path string) ([]byte, error) {
	data, err := ReadAtMost(path, MaxSmallBytes)
	if errors.Is(err, ErrTooLarge) {
		return nil, fmt.Errorf("%w; check that it is the right file", err)
	}
	return data, err
}

// ReadAtMost is like os.ReadFile, but refuses a file of more than limit bytes, which must be whole MiB.
func ReadAtMost(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if len(data) > limit {
		return nil, fmt.Errorf("%s is %w: the limit is %d MiB", path, ErrTooLarge, limit>>20)
	}
	return data, err
}
