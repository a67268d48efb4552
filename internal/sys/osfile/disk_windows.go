package osfile

import "golang.org/x/sys/windows"

// StatDisk returns the space of the file system that holds the directory at path.
func StatDisk(path string) (Disk, error) {
	name, err := windows.UTF16PtrFromString(extendPath(path))
	if err != nil {
		return Disk{}, err
	}
	var free, size uint64
	if err := windows.GetDiskFreeSpaceEx(name, &free, &size, nil); err != nil {
		return Disk{}, err
	}
	return Disk{Size: int64(size), Free: int64(free)}, nil
}
