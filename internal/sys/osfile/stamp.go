package osfile

// Stamp hashes the attributes that show whether a file has changed: its size, mtime, ctime and
// inode. The result is never 0.
func Stamp(size, modified, changed int64, inode uint64) (sum uint64) {
	for _, n := range [...]uint64{uint64(size), uint64(modified), uint64(changed), inode} {
		sum = (sum ^ n) * 0x9e3779b97f4a7c15
		sum ^= sum >> 32
	}
	return max(sum, 1)
}
