package gitindex

import (
	"maps"
	"slices"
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
