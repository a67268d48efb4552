//go:build !linux

package oomscore

import "os/exec"

// Protect does nothing on this system.
func Protect() (restore func()) { return func() {} }

// Start starts cmd.
func Start(cmd *exec.Cmd) error { return cmd.Start() }
