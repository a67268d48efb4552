package osfile

import (
	"fmt"
	"io"
	"os"
)

// This file reads user-specified files that weir loads in full, such as settings,
// certificates and keys. A wrong name, of a disk image or of /dev/zero, gives an error instead of
// using up the memory.

// MaxSmallBytes is the size of the largest file that ReadSmall accepts.
const MaxSmallBytes = 1 << 20

// ReadSmall is like os.ReadFile, but refuses a file of more than MaxSmallBytes.
func ReadSmall(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxSmallBytes+1))
	if len(data) > MaxSmallBytes {
		return nil, fmt.Errorf("%s is too large: the limit is %d MiB; check that it is the right file", path, MaxSmallBytes>>20)
	}
	return data, err
}
