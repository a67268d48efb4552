package storage

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"
)

// checkPageTrees refuses a bolt file in which two references lead to one page. If they form a cycle, bolt
// follows it until the machine has no memory left.
func checkPageTrees(path string, tx *bbolt.Tx) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	walk := pageWalk{file: file, pageSize: int64(tx.DB().Info().PageSize), seen: map[uint64]bool{}}
	if err := walk.visitPage(uint64(tx.Cursor().Bucket().Root())); err != nil {
		return err
	}
	return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
		if b.Root() == 0 { // a small bucket has no page of its own
			return nil
		}
		return walk.visitPage(uint64(b.Root()))
	})
}

// pageWalk visits the pages of a bolt file in this CPU's byte order. See byteorder.go for their format.
type pageWalk struct {
	file     io.ReaderAt
	pageSize int64
	seen     map[uint64]bool
}

// visitPage visits a page and those below it.
func (w pageWalk) visitPage(id uint64) error {
	if w.seen[id] {
		return fmt.Errorf("two references lead to page %d", id)
	}
	w.seen[id] = true
	start := int64(id) * w.pageSize
	header := make([]byte, pageHeaderSize)
	if _, err := w.file.ReadAt(header, start); err != nil {
		return fmt.Errorf("read page %d: %w", id, err)
	}
	if binary.NativeEndian.Uint16(header[8:]) != branchPageFlag {
		return nil
	}
	elements := make([]byte, elementSize*int(binary.NativeEndian.Uint16(header[10:])))
	if _, err := w.file.ReadAt(elements, start+pageHeaderSize); err != nil {
		return fmt.Errorf("read page %d: %w", id, err)
	}
	for at := 0; at < len(elements); at += elementSize {
		if err := w.visitPage(binary.NativeEndian.Uint64(elements[at+8:])); err != nil {
			return err
		}
	}
	return nil
}
