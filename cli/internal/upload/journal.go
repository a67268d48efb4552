package upload

import (
	"bufio"
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"math"
	"os"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/tree"
)

// Each command in a shared workspace has a Follower. They take turns, and tell each other through a journal what the
// worker has got. Otherwise one could overwrite another's edit with an older version, or take a file for unchanged that
// another has sent and the user has then restored.

// Journal is the file of one workspace's followers. If an entry cannot be written, the others send those edits again.
// A nil Journal has no entries.
type Journal struct {
	path   string
	file   *os.File
	offset int64 // of the next entry
}

// journalEntry says what the worker has got.
type journalEntry struct {
	IsComplete      bool // it is the first, and lists all files
	Files, GitFiles []tree.File
	Inclusions      []inclusion // release 0.6.0 neither writes nor reads these

	KeptTimes map[string]int64 // in the first entry, see Result.keptTimes; 0.6.0 passes over these too
}

// CreateJournal is for the first command in a workspace. It returns nil if it cannot make the file. The journal stays
// usable after the removal of that file, and of those whose names begin with its own.
func CreateJournal(path string) *Journal { return openJournal(path, os.O_CREATE|os.O_TRUNC) }

// OpenJournal is for a later command. It returns nil if there is no such file.
func OpenJournal(path string) *Journal { return openJournal(path, 0) }

func openJournal(path string, flag int) *Journal {
	file, err := fsutil.OpenFile(path, os.O_RDWR|flag, 0o600)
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

// takeTurn waits for other followers, until ctx ends.
func (j *Journal) takeTurn(ctx context.Context) (endTurn func()) {
	if j == nil {
		return func() {}
	}
	lock := j.path + ".lock"
	unlock, err := fsutil.Lock(ctx, lock, fsutil.Exclusive, func() error { return nil })
	if err != nil {
		return func() {}
	}
	return func() {
		_ = os.Remove(lock)
		unlock()
	}
}

// hookMark is held by a git hook. The hook may have an index of its own, which no other follower must replace.
const hookMark = "hook"

// holdMark shows the other followers that a command runs, until release is called or its process ends.
func (j *Journal) holdMark(ctx context.Context, name string) (release func(), err error) {
	return fsutil.Lock(ctx, j.path+"."+name, fsutil.Shared, func() error { return nil })
}

// isMarkHeld is called during a turn.
func (j *Journal) isMarkHeld(ctx context.Context, name string) bool {
	if j == nil {
		return false
	}
	unlock, err := fsutil.Try(ctx, j.path+"."+name)
	if err == nil {
		_ = os.Remove(j.path + "." + name)
		unlock()
	}
	return errors.Is(err, fsutil.ErrBusy)
}

// readEntries returns those that others have added since the last call.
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
		read, _ := rest.Seek(0, io.SeekCurrent) // it cannot fail
		_, start, _ := rest.Outer()
		j.offset = start + read - int64(from.Buffered())
	}
}

// addEntry writes over whatever a killed follower has left of an entry. It skips the entries of any that has not waited for its turn.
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
