package gitindex

import (
	"maps"
	"slices"
	"strings"
)

// stagedVersion is an Entry without the status that its file had on disk.
type stagedVersion struct {
	name, id        string
	mode            uint32
	flags, extended uint16
}

// ListDifferences returns the sorted names of the files that two indexes have staged differently.
func (idx *Index) ListDifferences(other *Index) []string {
	balance := map[stagedVersion]int{}
	for i := range idx.Entries {
		balance[idx.Entries[i].describeVersion()]++
	}
	for i := range other.Entries {
		balance[other.Entries[i].describeVersion()]--
	}
	names := map[string]bool{}
	for version, count := range balance {
		if count != 0 {
			names[version.name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

func (e *Entry) describeVersion() stagedVersion {
	return stagedVersion{name: e.Name, id: string(e.ID), mode: e.Mode(), flags: e.flags, extended: e.extended}
}

// ListStaged returns the entries that idx has in place of those of before, sorted by name. A name that idx lacks has
// an entry with mode 0. Flags such as skip-worktree do not count.
func (idx *Index) ListStaged(before *Index) (staged []Entry) {
	isLeft := make(map[stagedVersion]bool, len(before.Entries))
	for i := range before.Entries {
		isLeft[before.Entries[i].describeContent()] = true
	}
	isListed := map[string]bool{}
	for _, e := range idx.Entries {
		if content := e.describeContent(); isLeft[content] {
			delete(isLeft, content)
		} else {
			staged = append(staged, e)
			isListed[e.Name] = true
		}
	}
	for content := range isLeft {
		if !isListed[content.name] {
			staged = append(staged, Entry{Name: content.name})
			isListed[content.name] = true
		}
	}
	slices.SortStableFunc(staged, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return staged
}

func (e *Entry) describeContent() stagedVersion {
	return stagedVersion{name: e.Name, id: string(e.ID), mode: e.Mode(), flags: e.stage(), extended: e.extended & intentToAdd}
}

// IsInConflict reports whether the entry is one side of a conflict.
func (e *Entry) IsInConflict() bool { return e.stage() != 0 }

// IsOnlyAnnounced reports whether git add -N has made the entry.
func (e *Entry) IsOnlyAnnounced() bool { return e.extended&intentToAdd != 0 }
