//go:build !linux

package sshshell

import "os/exec"

// endWithCaller does nothing here. Ctrl-C ends ssh too.
func endWithCaller(*exec.Cmd) {}
