//go:build linux

package runc

import "io"

// output receives a container's output. If writing fails, it stops the container and drops the
// rest, so that the container's exit status is still known.
type output struct {
	to       io.Writer
	cancel   func(cause error)
	writeErr error
}

func (o *output) Write(p []byte) (int, error) {
	if o.writeErr == nil {
		if _, o.writeErr = o.to.Write(p); o.writeErr != nil {
			o.cancel(o.writeErr)
		}
	}
	return len(p), nil
}
