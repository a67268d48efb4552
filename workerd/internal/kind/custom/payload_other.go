//go:build !linux

package custom

import (
	"os"
	"sync"
)

// openPayload returns a pipe with this content. done closes it.
func openPayload(content []byte) (_ *os.File, done func(), _ error) {
	read, write, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	var writer sync.WaitGroup
	writer.Go(func() {
		_, _ = write.Write(content) // the program need not read it all
		_ = write.Close()
	})
	return read, func() { _ = read.Close(); _ = write.Close(); writer.Wait() }, nil
}
