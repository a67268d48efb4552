//go:build !linux

package client

import (
	"net"
	"time"
)

func kernelRoundTrip(net.Conn) time.Duration { return 0 }
