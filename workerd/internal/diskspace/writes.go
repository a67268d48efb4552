package diskspace

import "sync"

// Writes counts the trees of known size that are being written to one disk. Many at once can fill it faster
// than the Pruner makes room. The zero value is ready for use.
type Writes struct {
	mu       sync.Mutex
	underWay Amount
}

// Begin counts a tree on dir's disk until End is called, and returns how much its writer should free first. That is
// the tree's bytes if all trees under way need over half of the free bytes, and likewise its inodes.
func (w *Writes) Begin(dir string, size Amount) (toFree Amount) {
	w.mu.Lock()
	w.underWay = w.underWay.Plus(size)
	needed := w.underWay
	w.mu.Unlock()
	disk, err := statDisk(dir)
	if err != nil {
		return Amount{} // the code that uses the disk reports the error
	}
	hasInodes := disk.Inodes > 0
	if size.Bytes > disk.Size || (hasInodes && uint64(size.Inodes) > disk.Inodes) {
		return Amount{} // no removal would make the tree fit
	}
	if needed.Bytes > disk.Free/2 {
		toFree.Bytes = size.Bytes
	}
	if hasInodes && uint64(needed.Inodes) > disk.FreeInodes/2 {
		toFree.Inodes = size.Inodes
	}
	return toFree
}

// End stops counting a tree.
func (w *Writes) End(size Amount) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.underWay = w.underWay.Minus(size)
}
