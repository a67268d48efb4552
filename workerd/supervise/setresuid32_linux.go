//go:build 386 || arm

package supervise

import "golang.org/x/sys/unix"

const sysSetresuid = unix.SYS_SETRESUID32 // the older call takes 16 bits
