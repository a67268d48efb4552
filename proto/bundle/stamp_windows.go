package bundle

import (
	"io/fs"
	"unsafe"

	"golang.org/x/sys/windows"
)

// readChangeTime returns the time of a file's last change of any kind. It opens the file, because
// Windows reports this time only for an open handle.
func readChangeTime(c *cursor, name string, _ fs.FileInfo) (changed int64, inode uint64, ok bool) {
	dir, base, err := c.enterParent(name)
	if err != nil {
		return 0, 0, false
	}
	f, err := dir.Open(base)
	if err != nil {
		return 0, 0, false
	}
	defer f.Close()
	var basic struct { // FILE_BASIC_INFO
		created, accessed, written, changed uint64
		attributes, _                       uint32
	}
	err = windows.GetFileInformationByHandleEx(windows.Handle(f.Fd()),
		windows.FileBasicInfo, (*byte)(unsafe.Pointer(&basic)), uint32(unsafe.Sizeof(basic)))
	at := windows.Filetime{LowDateTime: uint32(basic.changed), HighDateTime: uint32(basic.changed >> 32)}
	return at.Nanoseconds(), basic.created, err == nil && basic.changed != 0
}
