package proclist

import (
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// noCall is the number that Linux shows for a process that is not in a system call.
const noCall = -1

// callNumbers are the numbers of some system calls on one architecture.
type callNumbers struct {
	read int
	busy []int // the calls in which a shell waits for its commands, not for its user
}

var ownCallNumbers = callNumbers{unix.SYS_READ,
	[]int{unix.SYS_WAIT4, unix.SYS_WAITID, unix.SYS_RT_SIGSUSPEND, unix.SYS_WRITE, unix.SYS_WRITEV, unix.SYS_OPENAT}}

// callNumbersByMachine has the calls of ownCallNumbers, in the same order, for the architectures
// that can share a kernel with another one.
var callNumbersByMachine = map[elf.Machine]callNumbers{
	elf.EM_386:     {3, []int{114, 284, 179, 4, 146, 295, 7}}, // the last is waitpid
	elf.EM_X86_64:  {0, []int{61, 247, 130, 1, 20, 257}},
	elf.EM_ARM:     {3, []int{114, 280, 179, 4, 146, 322}},
	elf.EM_AARCH64: {63, []int{260, 95, 133, 64, 66, 56}},
}

// findCallNumbers returns the numbers that a process uses. If its executable cannot be read, it
// returns those of this program.
func findCallNumbers(pid int) callNumbers {
	executable, err := os.Open(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return ownCallNumbers
	}
	defer executable.Close()
	var header elf.Header32 // a 64-bit header has the machine at the same place
	err = binary.Read(executable, binary.NativeEndian, &header)
	numbers, ok := callNumbersByMachine[elf.Machine(header.Machine)]
	if err != nil || !ok {
		return ownCallNumbers
	}
	return numbers
}
