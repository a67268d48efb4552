//go:build !linux

package vat

import "net"

// withQuickAck returns c unchanged, since only Linux has TCP_QUICKACK.
func withQuickAck(c net.Conn) net.Conn { return c }
