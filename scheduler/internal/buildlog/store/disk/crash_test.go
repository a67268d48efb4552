//go:build linux

package disk

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/logstoretest"
)

// image is a snapshot of a directory: the content of each file, by name.
type image map[string][]byte

func readImage(t testing.TB, dir string) image {
	t.Helper()
	names, err := os.ReadDir(dir)
	testenv.Must(t, err)
	img := image{}
	for _, n := range names {
		if n.Name() == "lock" {
			continue
		}
		if img[n.Name()], err = os.ReadFile(filepath.Join(dir, n.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return img
}

func (img image) restore(t testing.TB) Options {
	t.Helper()
	dir := t.TempDir()
	for name, data := range img {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	return testOptions(dir)
}

func (img image) lastSegment() string {
	var segs []string
	for name := range img {
		if strings.HasSuffix(name, segmentSuffix) {
			segs = append(segs, name)
		}
	}
	return slices.Max(segs)
}

// A crash may cut unsynced data at any byte, or leave garbage in its place. Synced data stays intact,
// and the store keeps working.
func TestTornTailAtEveryByte(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	synced := map[store.Key][]byte{}
	for job := range uint64(5) {
		k := logstoretest.Key(job)
		synced[k] = logstoretest.Text(k, 100)
		logstoretest.Put(t, s, k, synced[k])
	}
	open := logstoretest.Key(9)
	text := logstoretest.Text(open, 400)
	appendAll(t, s, open, text[:150])
	logstoretest.Sync(t, s)
	before := readImage(t, o.Dir)
	appendAll(t, s, open, text)
	logstoretest.Put(t, s, logstoretest.Key(7), text[:80])
	after := readImage(t, o.Dir)
	closeStore(t, s)

	name := after.lastSegment()
	for size := len(before[name]); size <= len(after[name]); size++ {
		for what, tail := range map[string][]byte{
			"cut":     nil,
			"zeros":   make([]byte, len(after[name])-size),
			"garbage": logstoretest.Text(logstoretest.Key(uint64(size)), 60),
		} {
			if tail != nil && size%7 != 0 {
				continue
			}
			img := maps.Clone(after)
			img[name] = slices.Concat(after[name][:size], tail)
			checkTornTail(t, fmt.Sprintf("%s at %d", what, size), img.restore(t), synced, open, text)
		}
	}
}

func checkTornTail(t *testing.T, what string, o Options, synced map[store.Key][]byte, open store.Key, text []byte) {
	t.Helper()
	for range 2 { // bytes cut off by the first open must not come back
		s := openStore(t, o)
		for k, want := range synced {
			logstoretest.Want(t, s, k, want)
		}
		have, err := logstoretest.Read(s, open)
		if err != nil || len(have) < 150 || !bytes.HasPrefix(text, have) {
			t.Fatalf("%s: the open log has %d bytes, %v", what, len(have), err)
		}
		if info, ok := s.Stat(logstoretest.Key(7)); ok && info.Complete {
			logstoretest.Want(t, s, logstoretest.Key(7), text[:80])
		}
		appendAll(t, s, open, text)
		if err := s.Complete(open, int64(len(text)), sha256.Sum256(text)); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		logstoretest.Want(t, s, open, text)
		closeStore(t, s)
	}
}

// powerFailureImage returns the files as a power failure leaves them: only the synced part of each segment.
func (d *faults) powerFailureImage(t testing.TB, dir string) image {
	t.Helper()
	img := readImage(t, dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range img {
		if strings.HasSuffix(name, segmentSuffix) {
			img[name] = d.durable[filepath.Join(dir, name)]
		}
	}
	return img
}

// The directory is copied and opened between any two commands, including housekeeping. Synced logs
// must be there, and logs whose drop was synced must not.
func TestCopyAtRandomPoints(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 1))
		disk, o := noFaults(), testOptions(t.TempDir())
		o.open, disk.durable = disk.open, image{}
		s := openStore(t, o)
		now, durable := map[store.Key][]byte{}, map[store.Key][]byte{}
		touched := map[store.Key]bool{}
		for step := range 300 {
			k := logstoretest.Key(uint64(r.IntN(40)))
			touched[k] = true
			switch n := r.IntN(10); {
			case now[k] == nil && n < 8:
				now[k] = logstoretest.Text(store.Key{Job: r.Uint64()}, 1+r.IntN(3000))
				appendAll(t, s, k, now[k]) // appended in parts, which often span two segments
				testenv.Must(t, s.Complete(k, int64(len(now[k])), sha256.Sum256(now[k])))
			case n < 5:
				testenv.Must(t, s.Drop(k))
				delete(now, k)
			case n == 5:
				tidyStore(t, s)
			default:
				logstoretest.Sync(t, s)
				durable = maps.Clone(now)
				clear(touched)
			}
			if step%20 == 0 {
				what := fmt.Sprintf("seed %d, step %d", seed, step)
				checkCopy(t, "killed, "+what, readImage(t, o.Dir).restore(t), durable, touched)
				checkCopy(t, "power lost, "+what, disk.powerFailureImage(t, o.Dir).restore(t), durable, touched)
			}
		}
		closeStore(t, s)
	}
}

func checkCopy(t *testing.T, what string, o Options, durable map[store.Key][]byte, touched map[store.Key]bool) {
	t.Helper()
	var log strings.Builder
	o.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
	s := openStore(t, o)
	defer closeStore(t, s)
	for k, want := range durable {
		if have, err := logstoretest.Read(s, k); !touched[k] && (err != nil || !bytes.Equal(have, want)) {
			t.Fatalf("%s: log %v has %d bytes, %v", what, k, len(have), err)
		}
	}
	for k := range s.Keys() {
		if durable[k] == nil && !touched[k] {
			t.Fatalf("%s: log %v was dropped and is there", what, k)
		}
	}
	if log.Len() > 0 {
		t.Fatalf("%s: warnings:\n%s", what, log.String())
	}
}
