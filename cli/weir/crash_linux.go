package main

import (
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// abortOnCrash makes a panic or a fatal error end the process with SIGABRT. Go would exit with 2,
// which tells systemd and scripts that trying again is useless.
func abortOnCrash() {
	forbidCoreDumps()
	debug.SetTraceback("crash")
}

// forbidCoreDumps keeps keys out of core dumps. It leaves PR_SET_DUMPABLE alone, without which a
// worker that is not root could not set up user namespaces.
func forbidCoreDumps() {
	// With a limit of 0, the kernel would still pipe dumps to a collector; 1 prevents that too.
	// The call fails if the hard limit is 0 and this process may not raise it.
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: 1, Max: 1})
	// If a collector gets a dump all the same, it has none of the memory. The file is missing
	// where the kernel makes no dumps.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
}
