//go:build !unix

package transport

import "net"

func measureDescriptors(net.Conn) descriptorUse { return descriptorUse{} }
