//go:build unix && !linux

package main

import (
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// abortOnCrash makes a panic or a fatal error end the process with SIGABRT, and without a core dump, which
// would hold keys. Go would exit with 2, which tells scripts that trying again is useless.
func abortOnCrash() {
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) // lowering a limit cannot fail
	debug.SetTraceback("crash")
}
