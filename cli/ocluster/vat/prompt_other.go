//go:build !linux

package vat

import "net"

// prompt returns the connection as it is: only Linux can be told to acknowledge at once.
func prompt(c net.Conn) net.Conn { return c }
