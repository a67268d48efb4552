//go:build linux

package privatenet

import "os"

// File returns the network namespace for jobs. The caller must not close it.
func (n *Network) File() *os.File { return n.job }
