package proclist

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

var isProcessInJob = windows.NewLazySystemDLL("kernel32.dll").NewProc("IsProcessInJob")

// ListJobObject returns the processes of a job object, without their arguments.
func ListJobObject(job windows.Handle) []Process {
	snapshot, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPPROCESS, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = windows.CloseHandle(snapshot) }() // closing a valid handle does not fail
	var entries []Entry
	p := windows.ProcessEntry32{Size: uint32(unsafe.Sizeof(windows.ProcessEntry32{}))}
	for err := windows.Process32First(snapshot, &p); err == nil; err = windows.Process32Next(snapshot, &p) {
		if pid := int(p.ProcessID); isInJobObject(p.ProcessID, job) {
			entries = append(entries, Entry{
				ID:      pid,
				Parent:  int(p.ParentProcessID),
				Process: Process{PID: pid, Name: windows.UTF16ToString(p.ExeFile[:])},
			})
		}
	}
	return ArrangeAsTree(entries)
}

func isInJobObject(pid uint32, job windows.Handle) bool {
	process, err := windows.OpenProcess(windows.PROCESS_QUERY_INFORMATION, false, pid)
	if err != nil {
		return false
	}
	defer func() { _ = windows.CloseHandle(process) }() // closing a valid handle does not fail
	var isIn int32
	ok, _, _ := isProcessInJob.Call(uintptr(process), uintptr(job), uintptr(unsafe.Pointer(&isIn)))
	return ok != 0 && isIn != 0
}
