package custom

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// openPayload returns a file with this content that exists only in memory. done closes it.
func openPayload(content []byte) (_ *os.File, done func(), _ error) {
	fd, err := unix.MemfdCreate("payload", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, nil, err
	}
	f := os.NewFile(uintptr(fd), "payload")
	_, err = f.Write(content)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, func() { _ = f.Close() }, nil
}
