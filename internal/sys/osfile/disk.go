package osfile

// Disk describes the space of a file system.
type Disk struct {
	Size, Free         int64  // bytes; Free counts only what users other than root can use
	Inodes, FreeInodes uint64 // both 0 if the file system does not count inodes
}
