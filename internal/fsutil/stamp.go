package fsutil

// Stamp sums up what tells whether a file has changed: its size, its times of modification and of
// change, and its inode. The result is not 0.
func Stamp(size, modified, changed int64, inode uint64) (sum uint64) {
	for _, n := range [...]uint64{uint64(size), uint64(modified), uint64(changed), inode} {
		sum = (sum ^ n) * 0x9e3779b97f4a7c15
		sum ^= sum >> 32
	}
	return max(sum, 1)
}
