//go:build linux

package runc

import (
	"cmp"
	"io"
)

// outputs receives a container's output. If writing fails, it stops the container and drops the
// rest, so that the container's exit status is still known.
type outputs struct {
	cancel func(cause error)
	all    []*output
}

// watch wraps to in a writer that never returns an error. If a write fails, it stops the container
// instead.
func (o *outputs) watch(to io.Writer) io.Writer {
	w := &output{to: to, cancel: o.cancel}
	o.all = append(o.all, w)
	return w
}

// firstError returns why writing has failed, or nil. Call it when all is written.
func (o *outputs) firstError() (err error) {
	for _, w := range o.all {
		err = cmp.Or(err, w.writeErr)
	}
	return err
}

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
