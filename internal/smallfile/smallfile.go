// Package smallfile reads user-specified files that weir loads in full, such as settings,
// certificates and keys. A wrong name, of a disk image or of /dev/zero, gives an error instead of
// using up the memory.
package smallfile

import (
	"fmt"
	"io"
	"os"
)

// MaxBytes is the size of the largest file that Read accepts.
const MaxBytes = 1 << 20

// Read is like os.ReadFile, but refuses a file of more than MaxBytes.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxBytes+1))
	if len(data) > MaxBytes {
		return nil, fmt.Errorf("%s is too large: the limit is %d MiB; check that it is the right file", path, MaxBytes>>20)
	}
	return data, err
}
