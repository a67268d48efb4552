package runc

import "io"

// output receives a container's output. If writing fails, it stops the container and drops the
// rest, so that the container's exit status is still known.
type output struct {
	to    io.Writer
	end   func(cause error)
	fault error
}

func (o *output) Write(p []byte) (int, error) {
	if o.fault == nil {
		if _, o.fault = o.to.Write(p); o.fault != nil {
			o.end(o.fault)
		}
	}
	return len(p), nil
}
