package supervise

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

func listModes() []Mode { return []Mode{Subreaper, ProcessGroup} }

// From sys/procctl.h.
const (
	procReapAcquire = 2
	procReapGetPIDs = 5
	reaperInfoValid = 1
)

type reaperPIDInfo struct {
	pid, subtree int32
	flags        uint32
	_            [15]uint32
}

type reaperPIDs struct {
	count uint32
	_     [15]uint32
	pids  *reaperPIDInfo
}

func procctl(command uintptr, data unsafe.Pointer) error {
	const byPID = 0
	if _, _, errno := unix.Syscall6(unix.SYS_PROCCTL, byPID, uintptr(os.Getpid()), command, uintptr(data), 0, 0); errno != 0 {
		return errno
	}
	return nil
}

func becomeReaper() error { return procctl(procReapAcquire, nil) }

// listChildren returns up to 1024 descendants of this process. For any other pid it returns nil,
// because that process's children are already among our descendants.
func listChildren(pid int) (found []int) {
	if pid != os.Getpid() {
		return nil
	}
	infos := make([]reaperPIDInfo, 1024)
	if procctl(procReapGetPIDs, unsafe.Pointer(&reaperPIDs{count: uint32(len(infos)), pids: &infos[0]})) != nil {
		return nil
	}
	for _, info := range infos {
		if info.flags&reaperInfoValid != 0 {
			found = append(found, int(info.pid))
		}
	}
	return found
}
