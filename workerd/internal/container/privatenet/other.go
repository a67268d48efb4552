//go:build !linux

package privatenet

import (
	"context"
	"errors"
)

// Network is a private network. None exists on this system.
type Network struct{}

// Open always fails, because private networks need Linux.
func (Policy) Open(context.Context, func(line string)) (*Network, error) {
	return nil, errors.New("private networks need Linux")
}

// The methods of a Network are never called.

func (*Network) Close()                 {}
func (*Network) Path() string           { return "" }
func (*Network) Resolver() string       { return "" }
func (*Network) Hosts(...string) string { return "" }
