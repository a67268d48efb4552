//go:build !linux

package sshshell

import "os/exec"

// endWithCaller does nothing on this system. Ctrl-C still reaches ssh and ends it.
func endWithCaller(*exec.Cmd) {}
