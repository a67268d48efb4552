// Package pidone makes the program that is process 1 of a container, like that of `docker run
// --init`. It starts the command, passes signals on to it, reaps orphans, and exits with the
// command's code, or with 128 plus the number of the signal that ended the command.
//
// The program is a few dozen instructions in run_GOARCH.s, which never run in this process: Program
// copies them into an executable. It thus needs nothing from the image or the machine. Unlike a Go
// program, it takes no threads and hardly any memory from the job's limits.
//
// If its input is its controlling terminal, it puts the command's process group into the
// foreground, as a shell does.
//
// Its arguments are the command's. It reports on file descriptor 3: see ReadFailure, HasStopped and
// HasLeftovers.
package pidone

import (
	"math"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/process/tinyelf"
)

// Memory layout of the program. The code comes first. Then follow the number of the file descriptor
// that process 1 closes, a list of pointers that ends with 0, and the paths that they point to.
// Each number and pointer takes 8 bytes. The 32-bit programs are little-endian, and read the first 4.
const (
	codeSize      = 1152 // bytes reserved for the code
	closedAddress = tinyelf.CodeAddress + codeSize
	pathsAddress  = closedAddress + 8
)

// HasLeftovers is the byte that process 1 writes to file descriptor 3 if it still has children when
// the command has ended. It then exits only when those children have. This happens only if Program
// was called with awaitsLeftovers.
const HasLeftovers = 0

// HasStopped is the byte that process 1 writes to file descriptor 3 whenever the command is
// suspended, if Program was called with awaitsLeftovers. The value is not a valid errno.
const HasStopped = 255

// Linger is the signal that tells process 1 to keep reaping children and not to exit when the
// command does. It is SIGSTKFLT, which nothing else uses, and which is delivered before a SIGCHLD
// that is pending too.
const Linger = 16

// code is the program's machine code, or nil if this architecture has none.
var code *[codeSize]byte

// Available reports whether Program works on this architecture.
func Available() bool { return code != nil }

// Program returns an executable for process 1. It tries to run each of paths in turn, as execvp
// does with the directories of PATH, but gives up at a file that is not a program.
func Program(paths []string, awaitsLeftovers bool) []byte {
	closed := uint64(3) // With descriptor 3 closed, process 1 cannot report leftovers, and does not wait for them.
	if awaitsLeftovers {
		closed = math.MaxInt32
	}
	pointers := make([]uint64, len(paths)+1)
	names := []byte(nil)
	for i, path := range paths {
		pointers[i] = uint64(pathsAddress + 8*len(pointers) + len(names))
		names = append(append(names, path...), 0)
	}
	return tinyelf.Executable(code[:], append([]uint64{closed}, pointers...), names)
}

// ReadFailure interprets what the program wrote to its file descriptor 3: one byte with the error
// number for each path that it could not run. It returns 0 if the command was started, and
// otherwise the most informative error, with its path.
func ReadFailure(paths []string, report []byte) (path string, errno syscall.Errno) {
	if len(report) == 0 || len(report) > len(paths) {
		return "", 0
	}
	last := len(report) - 1
	if errno := syscall.Errno(report[last]); errno == syscall.ENOEXEC {
		return paths[last], errno
	}
	if len(report) < len(paths) {
		return "", 0
	}
	for i, number := range report {
		if errno := syscall.Errno(number); errno != syscall.ENOENT && errno != syscall.ENOTDIR {
			return paths[i], errno
		}
	}
	return "", syscall.ENOENT
}
