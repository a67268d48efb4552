package tree

import "syscall"

// LargeFile is a flag for os.Root's OpenFile. Without it, a 32-bit program can neither open nor write
// a file of 2 GiB or more. os.OpenFile adds the flag by itself, but the methods of os.Root do not.
const LargeFile = syscall.O_LARGEFILE
