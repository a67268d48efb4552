package diskspace

import "io/fs"

// Amount is space on a disk.
type Amount struct{ Bytes, Inodes int64 }

// Plus returns the sum of two amounts.
func (a Amount) Plus(other Amount) Amount {
	return Amount{a.Bytes + other.Bytes, a.Inodes + other.Inodes}
}

// Minus returns the difference of two amounts.
func (a Amount) Minus(other Amount) Amount {
	return Amount{a.Bytes - other.Bytes, a.Inodes - other.Inodes}
}

// Covers reports whether a has at least the bytes and the inodes of other.
func (a Amount) Covers(other Amount) bool { return a.Bytes >= other.Bytes && a.Inodes >= other.Inodes }

// blockBytes is the unit in which the usual file systems allocate space.
const blockBytes = 4096

// MeasureCopy returns what the copy of a file, link or directory takes on a disk. That of a sparse file has no holes.
func MeasureCopy(mode fs.FileMode, size int64) Amount {
	blocks := (size + blockBytes - 1) / blockBytes
	if mode.IsDir() {
		blocks = max(1, blocks)
	}
	return Amount{Bytes: blocks * blockBytes, Inodes: 1}
}
