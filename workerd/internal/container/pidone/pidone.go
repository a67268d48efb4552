// Package pidone makes the program that is process 1 of a container, like that of
// `docker run --init`. It starts the command, passes signals on to it, reaps orphans, and exits
// with the command's code, or with 128 and the number of the signal that ended it.
//
// The program is some dozen instructions in run_GOARCH.s, which never run in this process: Program
// copies them into an executable. It thus needs nothing from the image or the machine, and takes
// no threads and hardly any memory from the job's limits, as a Go program would.
//
// If its input is its controlling terminal, it puts the command's process group into the foreground, as a shell does.
//
// Its arguments are the command's. Its file descriptor 3 is for ReadFailure, HasStopped and HasLeftovers.
package pidone

import (
	"math"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/tinyelf"
)

// Addresses in the program. The code comes first, then the file descriptor that process 1 closes, a
// list of pointers that ends with 0, and the paths that they point to.
const (
	codeSize      = 1152 // at most
	closedAddress = tinyelf.CodeAddress + codeSize
	pathsAddress  = closedAddress + 8
)

// HasLeftovers is the byte that a program which awaits leftovers writes to its file descriptor 3 if it still
// has children when the command has ended. It then exits only when they have.
const HasLeftovers = 0

// HasStopped is the byte that such a program writes whenever the command has stopped. It is no error number.
const HasStopped = 255

// Linger is the signal after which the program only reaps, and no longer exits with the command.
// Nothing else uses SIGSTKFLT, and it is delivered before a SIGCHLD that is pending too.
const Linger = 16

// code is set if there is code for this architecture.
var code *[codeSize]byte

// Available reports whether Program works on this architecture.
func Available() bool { return code != nil }

// Program returns an executable that runs the first of these files that can be run, as execvp does
// with the directories of PATH. It stops at a file that is not a program.
func Program(paths []string, awaitsLeftovers bool) []byte {
	closed := uint64(3) // it cannot report leftovers then, and does not wait
	if awaitsLeftovers {
		closed = math.MaxInt32
	}
	pointers, names := make([]uint64, len(paths)+1), []byte(nil)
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
