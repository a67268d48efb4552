package diskspace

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
