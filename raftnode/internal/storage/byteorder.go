package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// A bolt file has the byte order of the CPU that wrote it, and bbolt refuses the other one.
// Its keys and values, like all other files of a node, are the same everywhere. So that a data
// directory can move to or from s390x, this file reads version 2 of bolt's format in either order.
const (
	boltMagic   = 0xed0cdaed
	boltVersion = 2

	pageHeaderSize = 16 // id (8), flags (2), number of elements (2), number of further pages (4)
	elementSize    = 16 // of a branch: key's position (4), key's size (4), page (8); of a leaf: flags, key's position, key's size, value's size
	metaSize       = 64 // magic (4), version (4), page size (4), flags (4), root bucket (16), free list, pages, transaction, checksum
	bucketSize     = 16 // root page (8), sequence (8); if the root is 0, the page follows

	branchPageFlag = 1
	leafPageFlag   = 2
	bucketLeafFlag = 1

	maxTreeDepth = 64
)

// convertingSuffix ends the name of the temporary file that a conversion writes. That file replaces
// the bolt file once it is complete.
const convertingSuffix = ".converting"

// foreignBolt is the content of a bolt file in either byte order. Its methods panic if an offset in
// the file points beyond its end.
type foreignBolt struct {
	data     []byte
	order    binary.ByteOrder
	pageSize uint64
}

// convertByteOrder rewrites a bolt file if it has the other byte order than this CPU.
func convertByteOrder(path string) error {
	order, err := findForeignOrder(path)
	if err != nil || order == nil {
		return err
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	converted := path + convertingSuffix
	if err := os.Remove(converted); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := (&foreignBolt{data: slices.Clip(data), order: order}).copyTo(converted); err != nil {
		return fmt.Errorf("convert it to this processor's byte order: %w", errors.Join(err, os.Remove(converted)))
	}
	if err := os.Rename(converted, path); err != nil {
		return err
	}
	return osfile.SyncDir(filepath.Dir(path))
}

// findForeignOrder returns the byte order of a bolt file, or nil if that is this CPU's or unknown.
func findForeignOrder(path string) (binary.ByteOrder, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var magic [4]byte
	if _, err := f.ReadAt(magic[:], pageHeaderSize); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if order.Uint32(magic[:]) == boltMagic && binary.NativeEndian.Uint32(magic[:]) != boltMagic {
			return order, nil
		}
	}
	return nil, nil
}

// copyTo writes all buckets into a new bolt file.
func (f *foreignBolt) copyTo(path string) (err error) {
	db, err := bbolt.Open(path, 0o600, boltOptions())
	if err != nil {
		return err
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it is damaged: %v", p)
		}
		err = errors.Join(err, db.Close())
	}()
	root, err := f.findRoot()
	if err != nil {
		return err
	}
	return db.Update(func(tx *bbolt.Tx) error { return f.copyPage(tx.Cursor().Bucket(), f.rootPage(root), 0) })
}

// findRoot returns the root bucket of the newest complete transaction.
func (f *foreignBolt) findRoot() (root []byte, err error) {
	f.pageSize = uint64(f.order.Uint32(f.data[pageHeaderSize+8:]))
	var newest uint64
	for page := range uint64(2) {
		meta := f.data[page*f.pageSize+pageHeaderSize:][:metaSize]
		sum := fnv.New64a()
		sum.Write(meta[:56])
		transaction := f.order.Uint64(meta[48:])
		if sum.Sum64() == f.order.Uint64(meta[56:]) && f.order.Uint32(meta[4:]) == boltVersion && transaction >= newest {
			root = meta[16:][:bucketSize]
			newest = transaction
		}
	}
	if root == nil {
		return nil, errors.New("it has no intact meta page")
	}
	return root, nil
}

// rootPage returns the data from the start of a bucket's root page onwards.
func (f *foreignBolt) rootPage(bucket []byte) []byte {
	if id := f.order.Uint64(bucket); id != 0 {
		return f.data[id*f.pageSize:]
	}
	return bucket[bucketSize:]
}

// copyPage copies the keys and buckets below a page.
func (f *foreignBolt) copyPage(to *bbolt.Bucket, page []byte, depth int) error {
	flags := f.order.Uint16(page[8:])
	count := int(f.order.Uint16(page[10:]))
	if (flags != branchPageFlag && flags != leafPageFlag) || depth > maxTreeDepth {
		return errors.New("it has a damaged page")
	}
	for i := range count {
		element := page[pageHeaderSize+i*elementSize:]
		var err error
		if flags == branchPageFlag {
			err = f.copyPage(to, f.data[f.order.Uint64(element[8:])*f.pageSize:], depth+1)
		} else {
			err = f.copyElement(to, element, depth)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// copyElement copies a key of a leaf page, with its value or bucket.
func (f *foreignBolt) copyElement(to *bbolt.Bucket, element []byte, depth int) error {
	content := element[f.order.Uint32(element[4:]):]
	keySize := f.order.Uint32(element[8:])
	key, value := content[:keySize], content[keySize:][:f.order.Uint32(element[12:])]
	if f.order.Uint32(element)&bucketLeafFlag == 0 {
		return to.Put(key, value)
	}
	bucket, err := to.CreateBucket(bytes.Clone(key))
	if err != nil {
		return err
	}
	if err := bucket.SetSequence(f.order.Uint64(value[8:])); err != nil {
		return err
	}
	return f.copyPage(bucket, f.rootPage(value), depth+1)
}
