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

// forbidCoreDumps keeps keys out of core dumps. It does not clear PR_SET_DUMPABLE, because a worker
// that is not root needs that flag to set up user namespaces.
func forbidCoreDumps() {
	// With a limit of 0, the kernel would still pipe dumps to a collector; 1 prevents that too.
	// The call fails if the hard limit is 0 and this process may not raise it.
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: 1, Max: 1})
	// If a collector gets a dump anyway, this filter leaves all memory out of it. The file does not
	// exist on kernels without core dumps.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
}
