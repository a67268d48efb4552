package gitindex

import (
	"encoding/hex"
	"strconv"
	"strings"
)

// AddListing adds the entries that a client has sent as text, see layers.IndexDir.
func (idx *Index) AddListing(text string) error {
	idBytes := idx.NewHash().Size()
	for line := range strings.SplitSeq(text, "\x00") {
		if line == "" {
			continue
		}
		e, ok := parseListedEntry(line)
		if !ok || len(e.ID) != idBytes {
			return errFormat
		}
		if e.extended != 0 {
			e.flags |= hasExtendedFlags
			idx.version = 3
		}
		idx.Entries = append(idx.Entries, e)
	}
	return nil
}

// parseListedEntry reads a line such as "H 100644 ID 0<tab>NAME".
func parseListedEntry(line string) (e Entry, ok bool) {
	head, name, _ := strings.Cut(line, "\t")
	if len(head) < len("H 100644 0 0") || name == "" {
		return e, false
	}
	mode, modeErr := strconv.ParseUint(head[2:8], 8, 32)
	id, idErr := hex.DecodeString(head[9 : len(head)-2])
	stage := uint16(head[len(head)-1]-'0') & 3
	e = Entry{Name: name, ID: id, flags: stage << stageShift}
	e.fields[modeField] = uint32(mode)
	if head[0] >= 'a' {
		e.flags |= assumeUnchanged
	}
	switch head[0] {
	case 'S', 's':
		e.extended = skipWorktree
	case 'N':
		e.extended = intentToAdd
	}
	return e, modeErr == nil && idErr == nil
}
