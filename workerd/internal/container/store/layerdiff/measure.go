//go:build linux

package layerdiff

import (
	"strings"
)

// Size describes what one layer changes.
type Size struct {
	Paths       int64 // paths that it adds, replaces or deletes, and their parents
	Inodes      int64 // paths that are in the layer itself
	Bytes       int64 // disk space of its own files
	HiddenBytes int64 // disk space of the files that it replaces or deletes

	CopyBytes  int64 // what a copy of its changes writes, holes included
	MovedBytes int64 // the part of CopyBytes that is in lower layers, in directories that it has renamed
}

// MeasureTop returns the size of a stack's uppermost layer.
func MeasureTop(layers []string) (Size, error) {
	roots, err := pairRoots(layers[1:], layers)
	if err != nil {
		return Size{}, err
	}
	m := measurement{top: layers[0]}
	err = m.addPair("", roots)
	return m.Size, err
}

type measurement struct {
	Size
	top string
}

func (m *measurement) addPair(_ string, p pair) error {
	m.Paths++
	m.HiddenBytes += p.before.countFileBytes()
	bytes := p.after.countFileBytes()
	copied := int64(0)
	if !p.after.isDir() {
		copied = max(bytes, p.after.stat.Size)
	}
	m.CopyBytes += copied
	if p.after.isIn(m.top) {
		m.Inodes++
		m.Bytes += bytes
	} else {
		m.MovedBytes += copied
		m.HiddenBytes -= bytes // it has counted, or will count, as deleted at its old path
	}
	return p.visitChildren(m.addPair)
}

// countFileBytes returns the disk space of an entry that is no directory, and otherwise 0.
func (e entry) countFileBytes() int64 {
	const statBlockBytes = 512
	if e.isDir() {
		return 0
	}
	return int64(e.stat.Blocks) * statBlockBytes
}

// isIn reports whether the entry is stored in a layer.
func (e entry) isIn(layer string) bool {
	rest, ok := strings.CutPrefix(e.path, layer)
	return ok && (rest == "" || rest[0] == '/')
}
