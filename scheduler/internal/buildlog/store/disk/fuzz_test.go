//go:build linux

package disk

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/logstoretest"
)

// FuzzDamage changes, removes or cuts off bytes of a valid store's files, and opens it. Each log must
// read as written or be reported as damaged, and the store must keep working.
func FuzzDamage(f *testing.F) {
	o := testOptions(f.TempDir())
	s := openStore(f, o)
	logs := map[store.Key][]byte{}
	for job := range uint64(12) {
		k := logstoretest.Key(job)
		logs[k] = logstoretest.Text(k, int(job)*150)
		if job%4 == 1 { // Some logs are stored packed, as workers send them.
			logs[k] = []byte(strings.Repeat("compiling module 17 of 40\n", 300))
			end := &store.End{Bytes: int64(len(logs[k])), Digest: sha256.Sum256(logs[k])}
			if w := s.Put([]store.Piece{{Key: k, Packed: logpack.Pack(logs[k]), End: end}}); w[0].Err != nil {
				f.Fatal(w[0].Err)
			}
			continue
		}
		logstoretest.Put(f, s, k, logs[k])
	}
	logstoretest.Sync(f, s)
	tidyStore(f, s)
	for _, gone := range []uint64{2, 3, 4, 9} {
		if err := s.Drop(logstoretest.Key(gone)); err != nil {
			f.Fatal(err)
		}
		delete(logs, logstoretest.Key(gone))
	}
	open := logstoretest.Key(20)
	logs[open] = logstoretest.Text(open, 900)
	appendAll(f, s, open, logs[open])
	tidyStore(f, s)
	closeStore(f, s)
	whole := readImage(f, o.Dir)
	names := slices.Sorted(maps.Keys(whole))

	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 7))
		with := binary.LittleEndian.AppendUint64(nil, r.Uint64())[:r.IntN(9)]
		f.Add(uint8(seed), uint16(r.IntN(9000)>>r.IntN(8)), uint16(r.IntN(1000)>>r.IntN(10)), with, seed%7 == 0)
	}
	f.Fuzz(func(t *testing.T, file uint8, at, size uint16, with []byte, cut bool) {
		img, name := maps.Clone(whole), names[int(file)%len(names)]
		content := img[name]
		from := int(at) % (len(content) + 1)
		to := min(from+int(size), len(content))
		if cut {
			to = len(content)
		}
		img[name] = slices.Concat(content[:from], with, content[to:])
		s := openStore(t, img.restore(t))
		defer closeStore(t, s)
		for k, want := range logs {
			have, err := logstoretest.Read(s, k)
			if !bytes.HasPrefix(want, have) {
				t.Errorf("log %v begins with %d other bytes", k, len(have))
			}
			info, known := s.Stat(k)
			if known && info.Complete && len(have) < len(want) && !errors.Is(err, store.ErrDamaged) {
				t.Errorf("log %v is complete, and has %d of %d bytes: %v", k, len(have), len(want), err)
			}
			if err != nil && err != io.EOF && !errors.Is(err, store.ErrDamaged) && !errors.Is(err, store.ErrNotFound) {
				t.Errorf("log %v: %v", k, err)
			}
		}
		fresh := logstoretest.Key(99)
		logstoretest.Put(t, s, fresh, []byte("goes on"))
		logstoretest.Want(t, s, fresh, []byte("goes on"))
	})
}
