package diskspace

import (
	"errors"
	"os"
	"syscall"
	"time"
)

func (w *Watch) noteBrokenDiskComplaint() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasBrokenDiskComplaint = true
}

// CheckForBrokenDisk records whether a broken disk explains the failure of a build that ran in dir.
// That needs two things: the build has reported a read-only disk or an I/O error, and the disk now
// gives the worker such an error too.
func (w *Watch) CheckForBrokenDisk(dir string) {
	if w == nil {
		return
	}
	w.mu.Lock()
	hasComplaint := w.hasBrokenDiskComplaint
	w.mu.Unlock()
	if !hasComplaint {
		return
	}
	now := time.Now()
	w.NoteWrite(os.Chtimes(dir, now, now)) // a write that needs no space, and leaves no file
}

// NoteWrite records whether the error of the worker's own write, which may be nil, shows a broken disk.
func (w *Watch) NoteWrite(err error) {
	w.isBroken = errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

// HasFoundBrokenDisk returns what CheckForBrokenDisk has found.
func (w *Watch) HasFoundBrokenDisk() bool { return w != nil && w.isBroken }
