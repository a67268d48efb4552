package liveedit

import (
	"bytes"
	"encoding/gob"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/testenv"
)

// Commands of two releases may share a workspace, and one may be killed while it writes.
func TestJournalReadsReleasedEntriesAndOverwritesPartialOnes(t *testing.T) {
	type inclusion struct {
		Job      uint64
		Patterns []string
	}
	type releasedEntry struct {
		IsComplete bool
		Inclusions []inclusion
	}
	var encoded bytes.Buffer
	testenv.Must(t, gob.NewEncoder(&encoded).Encode(releasedEntry{true, []inclusion{{7, []string{".env"}}}}))
	file := filepath.Join(t.TempDir(), "journal")
	testenv.Must(t, os.WriteFile(file, append(encoded.Bytes(), encoded.Bytes()[:20]...), 0o600))

	writer, reader := OpenJournal(file), OpenJournal(file)
	defer writer.Close()
	defer reader.Close()
	writer.addEntry(journalEntry{WithdrawnJob: 7})
	want := []journalEntry{{IsComplete: true, Inclusions: []writeback.Inclusion{{Job: 7, Patterns: []string{".env"}}}}, {WithdrawnJob: 7}}
	if got := reader.readEntries(); !reflect.DeepEqual(got, want) {
		t.Errorf("the journal has %+v, want %+v", got, want)
	}
}
