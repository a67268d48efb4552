package sshshell

import (
	"os/exec"
	"syscall"
)

// endWithCaller has ssh end if this program is killed. A terminal does not pass on the end of its input.
func endWithCaller(c *exec.Cmd) { c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
