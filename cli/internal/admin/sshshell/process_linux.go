package sshshell

import (
	"os/exec"
	"syscall"
)

// endWithCaller makes ssh exit if this program is killed. That is needed when ssh uses a remote
// terminal, which does not pass on the end of input.
func endWithCaller(c *exec.Cmd) { c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
