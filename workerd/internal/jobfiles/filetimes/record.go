package filetimes

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"
	"sort"
)

// Record lists the sources from which a cache was built. An entry has 25 bytes: the beginning of a
// hash of the source's path and digest, its time, and its fate. The entries are sorted, so equal
// records have equal bytes.
type Record []byte

const (
	idBytes    = 16
	entryBytes = idBytes + 8 + 1
)

// sourceID stands for a path together with its content.
type sourceID [idBytes]byte

// fate is what a job has done to a source.
type fate byte

const (
	untouched fate = iota
	displaced      // untouched, but newer than its place in the upload's order, since an earlier job touched it
	touched        // same content, but the job touched it, so the cache may have been built from other content
	removed
	rewritten // the job changed its content, as when make generates it again
)

type recordEntry struct {
	id   sourceID
	time int64
	fate fate
}

func encodeRecord(entries []recordEntry) Record {
	slices.SortFunc(entries, func(a, b recordEntry) int { return bytes.Compare(a.id[:], b.id[:]) })
	r := make(Record, 0, len(entries)*entryBytes)
	for _, e := range entries {
		r = append(binary.BigEndian.AppendUint64(append(r, e.id[:]...), uint64(e.time)), byte(e.fate))
	}
	return r
}

func (r Record) entryAt(i int) recordEntry {
	b := r[i*entryBytes:]
	return recordEntry{id: sourceID(b), time: int64(binary.BigEndian.Uint64(b[idBytes:])), fate: fate(b[idBytes+8])}
}

func (r Record) countEntries() int { return len(r) / entryBytes }

func (r Record) findEntry(id sourceID) (recordEntry, bool) {
	i, found := sort.Find(r.countEntries(), func(i int) int { return bytes.Compare(id[:], r[i*entryBytes:][:idBytes]) })
	if !found {
		return recordEntry{}, false
	}
	return r.entryAt(i), true
}

// Times returns the times of the sources.
func (r Record) Times() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for i := range r.countEntries() {
			if !yield(r.entryAt(i).time) {
				return
			}
		}
	}
}

// Newest returns the latest time of a source, or 0.
func (r Record) Newest() (newest int64) {
	for t := range r.Times() {
		newest = max(newest, t)
	}
	return newest
}

// WithTimes returns a copy in which each time is replaced.
func (r Record) WithTimes(replace func(int64) int64) Record {
	entries := make([]recordEntry, r.countEntries())
	for i := range entries {
		entries[i] = r.entryAt(i)
		entries[i].time = replace(entries[i].time)
	}
	return encodeRecord(entries)
}
