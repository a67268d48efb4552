package storage

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

var updateSample = flag.Bool("update-sample", false, "write the bolt file in testdata that has this processor's byte order")

// writeSample makes a bolt file with branch pages, a value of several pages, an inline bucket, an
// empty one and a deleted key.
func writeSample(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, boltOptions())
	must(t, err)
	must(t, db.Update(func(tx *bbolt.Tx) error {
		for name, keys := range map[string]int{"empty": 0, "inline": 2, "logs": 300} {
			bucket, err := tx.CreateBucket([]byte(name))
			must(t, err)
			for i := range keys {
				must(t, bucket.Put(fmt.Appendf(nil, "key %d", i), bytes.Repeat([]byte{byte(i)}, i%50)))
			}
		}
		return tx.Bucket([]byte("logs")).Put([]byte("large"), bytes.Repeat([]byte("x"), 20_000))
	}))
	must(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("logs")).Delete([]byte("key 7")) }))
	must(t, db.Close())
}

func listContent(t *testing.T, path string) string {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, boltOptions())
	must(t, err)
	defer db.Close()
	var list strings.Builder
	must(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
			fmt.Fprintf(&list, "%s:\n", name)
			return bucket.ForEach(func(key, value []byte) error { _, err := fmt.Fprintf(&list, "%s=%x\n", key, value); return err })
		})
	}))
	return list.String()
}

// The samples were written on amd64, and on s390x under QEMU.
func TestBoltFileOfTheOtherByteOrderOpens(t *testing.T) {
	own, other := "testdata/little-endian.db.gz", "testdata/big-endian.db.gz"
	if binary.NativeEndian.Uint16([]byte{0, 1}) == 1 {
		own, other = other, own
	}
	native, path := filepath.Join(t.TempDir(), "native.db"), filepath.Join(t.TempDir(), "foreign.db")
	writeSample(t, native)
	if *updateSample {
		compressFile(t, native, own)
		return
	}
	foreign := readCompressed(t, other)

	cutOff := foreign[:3*4096]
	must(t, os.WriteFile(path, cutOff, 0o600))
	if err := checkBolt(path); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("a file that is cut off gives %v", err)
	}
	if left, _ := os.ReadFile(path); !bytes.Equal(left, cutOff) || fileExists(path+convertingSuffix) {
		t.Error("a failed conversion has changed the directory")
	}

	must(t, os.WriteFile(path, foreign, 0o600))
	must(t, os.WriteFile(path+convertingSuffix, []byte("left by a crash"), 0o600))
	must(t, checkBolt(path))
	if have, want := listContent(t, path), listContent(t, native); have != want {
		t.Errorf("the converted file has\n%.2000s\nwant\n%.2000s", have, want)
	}
}

func compressFile(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	must(t, err)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err = w.Write(data)
	must(t, err)
	must(t, w.Close())
	must(t, os.WriteFile(to, packed.Bytes(), 0o644))
}

func readCompressed(t *testing.T, path string) []byte {
	t.Helper()
	packed, err := os.ReadFile(path)
	must(t, err)
	r, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	data, err := io.ReadAll(r)
	must(t, err)
	return data
}
