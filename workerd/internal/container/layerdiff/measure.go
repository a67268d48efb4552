//go:build linux

package layerdiff

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// Size describes what one layer changes.
type Size struct {
	Paths       int64 // paths that it adds, replaces or deletes, and their parents
	HiddenBytes int64 // disk space of the files that it replaces or deletes
}

// MeasureTop returns the size of a stack's uppermost layer.
func MeasureTop(layers []string) (Size, error) {
	roots, err := pairRoots(layers[1:], layers)
	if err != nil {
		return Size{}, err
	}
	var size Size
	err = size.addPair("", roots)
	return size, err
}

func (s *Size) addPair(_ string, p pair) error {
	const statBlockBytes = 512
	s.Paths++
	if !p.before.isDir() {
		s.HiddenBytes += p.before.stat.Blocks * statBlockBytes
	}
	return p.visitChildren(s.addPair)
}

// CountPaths returns the number of paths below a directory. It stops counting soon after limit.
func CountPaths(dir string, limit int64) (int64, error) {
	const batchSize = 64
	f, err := os.Open(dir)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var count int64
	for count <= limit {
		children, err := f.ReadDir(batchSize)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return 0, err
		}
		count += int64(len(children))
		for _, child := range children {
			if !child.IsDir() || count > limit {
				continue
			}
			below, err := CountPaths(filepath.Join(dir, child.Name()), limit-count)
			if err != nil {
				return 0, err
			}
			count += below
		}
	}
	return count, nil
}
