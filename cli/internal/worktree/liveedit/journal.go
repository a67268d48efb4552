package liveedit

import (
	"bufio"
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"math"
	"os"

	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
)

// Each command in a shared workspace has a Follower. The followers take turns, and record in a
// shared journal what the worker has received. Without the journal, one follower could overwrite
// another's edit with an older version. It could also consider a file unchanged that another
// follower has sent and the user has since restored.

// Journal is the file in which the followers of one workspace record what they have sent. If an
// entry cannot be written, the other followers send those edits again. A nil Journal has no
// entries.
type Journal struct {
	path   string
	file   *os.File
	offset int64 // file offset of the next entry
}

// journalEntry lists files that the worker has received.
type journalEntry struct {
	IsComplete      bool // this is the first entry, which lists all files
	Files, GitFiles []tree.File
	Inclusions      []writeback.Inclusion // release 0.6.0 neither writes nor reads these
	WithdrawnJob    uint64                // the files of this job's --include are off the worker

	KeptTimes map[string]int64 // in the first entry, see upload.Record.KeptTimes; 0.6.0 passes over these too
}

// CreateJournal creates the journal for the first command in a workspace. It returns nil if it
// cannot create the file. The journal stays usable if that file is removed, or the lock files whose
// names begin with path.
func CreateJournal(path string) *Journal { return openJournal(path, os.O_CREATE|os.O_TRUNC) }

// OpenJournal opens the journal of a workspace that a command joins. It returns nil if there is no
// such file.
func OpenJournal(path string) *Journal { return openJournal(path, 0) }

func openJournal(path string, flag int) *Journal {
	file, err := osfile.OpenFile(path, os.O_RDWR|flag, 0o600)
	if err != nil {
		return nil
	}
	return &Journal{path: path, file: file}
}

// Close closes the file.
func (j *Journal) Close() {
	if j != nil {
		_ = j.file.Close() // nothing is buffered
	}
}

// takeTurn takes the lock that all followers of the workspace share. If ctx ends first, it returns
// without the lock.
func (j *Journal) takeTurn(ctx context.Context) (endTurn func()) {
	if j == nil {
		return func() {}
	}
	lock := j.path + ".lock"
	unlock, err := osfile.Lock(ctx, lock, osfile.Exclusive, func() error { return nil })
	if err != nil {
		return func() {}
	}
	return func() {
		_ = os.Remove(lock)
		unlock()
	}
}

// hookMark names the mark that a command holds if it is run by a git hook. The hook may have its
// own index, which other followers must not replace on the worker.
const hookMark = "hook"

// holdMark locks a named file, to show the other followers that a command is running. The lock
// lasts until release is called or the process ends.
func (j *Journal) holdMark(ctx context.Context, name string) (release func(), err error) {
	return osfile.Lock(ctx, j.path+"."+name, osfile.Shared, func() error { return nil })
}

// isMarkHeld reports whether some process holds the named mark. The caller must hold the turn.
func (j *Journal) isMarkHeld(ctx context.Context, name string) bool {
	if j == nil {
		return false
	}
	unlock, err := osfile.Try(ctx, j.path+"."+name)
	if err == nil {
		_ = os.Remove(j.path + "." + name)
		unlock()
	}
	return errors.Is(err, osfile.ErrBusy)
}

// readEntries returns the entries that other followers have added since the last call.
func (j *Journal) readEntries() (entries []journalEntry) {
	if j == nil {
		return nil
	}
	rest := io.NewSectionReader(j.file, j.offset, math.MaxInt64-j.offset)
	for from := bufio.NewReader(rest); ; {
		var entry journalEntry
		if gob.NewDecoder(from).Decode(&entry) != nil {
			return entries
		}
		entries = append(entries, entry)
		read, _ := rest.Seek(0, io.SeekCurrent) // this Seek cannot fail
		_, start, _ := rest.Outer()
		j.offset = start + read - int64(from.Buffered())
	}
}

// addEntry appends an entry. It overwrites any partial entry that a killed follower has left. It
// first skips, and so never reads, entries from a follower that did not wait for its turn.
func (j *Journal) addEntry(entry journalEntry) {
	if j == nil {
		return
	}
	j.readEntries()
	var encoded bytes.Buffer
	if gob.NewEncoder(&encoded).Encode(entry) != nil {
		return
	}
	if _, err := j.file.WriteAt(encoded.Bytes(), j.offset); err == nil {
		j.offset += int64(encoded.Len())
	}
}
