//go:build !linux

package vat

import "net"

// withQuickAck returns the connection as it is: only Linux can be told to acknowledge at once.
func withQuickAck(c net.Conn) net.Conn { return c }
