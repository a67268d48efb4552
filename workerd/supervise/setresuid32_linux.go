//go:build 386 || arm

package supervise

import "golang.org/x/sys/unix"

const sysSetresuid = unix.SYS_SETRESUID32 // the older SYS_SETRESUID takes only 16-bit ids
