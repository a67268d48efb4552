//go:build linux

package disk

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/logstoretest"
)

// damagedStore writes logs 1 to 3, with log 2 in several parts. It corrupts a byte in the middle of
// log 2, and reopens the store.
func damagedStore(t *testing.T, sidecars, complete bool) (s *Store, text []byte, log *strings.Builder) {
	t.Helper()
	o := testOptions(t.TempDir())
	s = openStore(t, o)
	text = logstoretest.Text(logstoretest.Key(2), 4500)
	logstoretest.Put(t, s, logstoretest.Key(1), []byte("the first"))
	appendAll(t, s, logstoretest.Key(2), text)
	if complete {
		testenv.Must(t, s.Complete(logstoretest.Key(2), 4500, sha256.Sum256(text)))
	}
	logstoretest.Put(t, s, logstoretest.Key(3), []byte("the third"))
	logstoretest.Sync(t, s)
	if sidecars {
		tidyStore(t, s)
	}
	closeStore(t, s)
	flipBit(t, segmentPath(o.Dir, 1), text[2100:2132])
	log = &strings.Builder{}
	o.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
	return openStore(t, o), text, log
}

// flipBit changes one bit of the given bytes in a file.
func flipBit(t *testing.T, path string, what []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	testenv.Must(t, err)
	at := bytes.Index(data, what)
	if at < 0 {
		t.Fatalf("%s does not hold what is to be damaged", path)
	}
	data[at+len(what)/2] ^= 4
	testenv.Must(t, os.WriteFile(path, data, 0o600))
}

func TestDamageInTheMiddle(t *testing.T) {
	for name, sidecars := range map[string]bool{"found when opened": false, "found when read": true} {
		t.Run(name, func(t *testing.T) {
			s, text, log := damagedStore(t, sidecars, true)
			defer closeStore(t, s)
			k := logstoretest.Key(2)
			_, err := s.ReadAt(k, make([]byte, len(text)), 0)
			if !errors.Is(err, store.ErrDamaged) {
				t.Fatalf("read over the damage: %v", err)
			}
			if out := log.String(); !strings.Contains(out, "00000001.seg") || !strings.Contains(out, "position=") || !strings.Contains(out, "log=2/1") {
				t.Errorf("reported as:\n%s", out)
			}
			if info, _ := s.Stat(k); !info.Damaged || !info.Complete {
				t.Errorf("the damaged log: %+v", info)
			}
			if p := make([]byte, 2100); true {
				if _, err := s.ReadAt(k, p, 0); err != nil || !bytes.Equal(p, text[:2100]) {
					t.Errorf("before the damage: %v", err)
				}
				if n, err := s.ReadAt(k, p, 2800); (err != nil && n != 1700) || !bytes.Equal(p[:1700], text[2800:]) {
					t.Errorf("behind the damage: %d, %v", n, err)
				}
			}
			logstoretest.Want(t, s, logstoretest.Key(1), []byte("the first"))
			logstoretest.Want(t, s, logstoretest.Key(3), []byte("the third"))
			repairByCopy(t, s, k, text)
		})
	}
}

// repairByCopy drops a damaged log and writes it again, as ErrDamaged advises.
func repairByCopy(t *testing.T, s *Store, k store.Key, text []byte) {
	t.Helper()
	if _, err := s.Append(k, 0, append(bytes.Clone(text), 'x')); !errors.Is(err, store.ErrDamaged) {
		t.Errorf("append to a damaged log: %v", err)
	}
	testenv.Must(t, s.Drop(k))
	logstoretest.Put(t, s, k, text)
	logstoretest.Want(t, s, k, text)
	for range 3 {
		tidyStore(t, s)
	}
	logstoretest.Want(t, s, k, text)
}

// An incomplete log is truncated to before the damage, since its worker has the rest.
func TestDamagedIncompleteLogResumes(t *testing.T) {
	s, text, log := damagedStore(t, false, false)
	k := logstoretest.Key(2)
	info, _ := s.Stat(k)
	if info.Size != 2100 || info.Damaged || !strings.Contains(log.String(), "position=") {
		t.Errorf("%+v, logged:\n%s", info, log.String())
	}
	for off := info.Size; off < 4500; off += 600 { // in different pieces than before
		if _, err := s.Append(k, off, text[off:min(off+600, 4500)]); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Must(t, s.Complete(k, 4500, sha256.Sum256(text)))
	dir := s.opts.Dir
	closeStore(t, s)
	s = openStore(t, testOptions(dir))
	defer closeStore(t, s)
	logstoretest.Want(t, s, k, text)
	if info, _ := s.Stat(k); !info.Complete || info.Damaged {
		t.Errorf("opened again: %+v", info)
	}
}

// A build writes bytes that look like records into its log. When damage makes the store search for the
// next record, it must not accept them.
func TestForgedRecordsInALog(t *testing.T) {
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	logstoretest.Put(t, s, logstoretest.Key(1), []byte("the victim's log"))
	text := []byte("innocent beginning")
	at := int(s.writer.active.size) + headerSize // the position in the segment where text will be stored
	for range 40 {
		h := make([]byte, headerSize)
		record{kind: kindDrop, key: logstoretest.Key(1), gen: 1 << 40}.encodeHeader(h, &salt{}, uint32(at+len(text)))
		text = append(text, h...)
	}
	logstoretest.Put(t, s, logstoretest.Key(2), text)
	logstoretest.Put(t, s, logstoretest.Key(3), []byte("the third"))
	closeStore(t, s)
	flipBit(t, segmentPath(o.Dir, 1), []byte("innocent beginning"))
	s = openStore(t, o)
	defer closeStore(t, s)
	logstoretest.Want(t, s, logstoretest.Key(1), []byte("the victim's log"))
	logstoretest.Want(t, s, logstoretest.Key(3), []byte("the third"))
	if info, _ := s.Stat(logstoretest.Key(2)); !info.Damaged {
		t.Errorf("the damaged log: %+v", info)
	}
}

func TestDamagedFilesOfEveryKind(t *testing.T) {
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	for job := range uint64(20) {
		logstoretest.Put(t, s, logstoretest.Key(job), logstoretest.Text(logstoretest.Key(job), 1000))
	}
	logstoretest.Sync(t, s)
	tidyStore(t, s)
	closeStore(t, s)
	good := readImage(t, o.Dir)
	first, index := filepath.Base(segmentPath("", 1)), filepath.Base(sidecarPath(segmentPath("", 1)))
	for name, change := range map[string]func(image){
		"index changed":                   func(i image) { i[index][50] ^= 1 },
		"index cut":                       func(i image) { i[index] = i[index][:len(i[index])/2] },
		"index empty":                     func(i image) { i[index] = nil },
		"index without segment":           func(i image) { i["000000ff.idx"] = i[index] },
		"index half written":              func(i image) { i["00000001.idx.tmp"] = i[index][:9] },
		"segment's beginning, with index": func(i image) { i[first][3] ^= 1 },
		"new segment cut to nothing":      func(i image) { i["000000ff.seg"] = nil },
		"new segment cut in its preamble": func(i image) { i["000000ff.seg"] = []byte("weirlog") },
	} {
		t.Run(name, func(t *testing.T) {
			img := image{}
			for n, data := range good {
				img[n] = bytes.Clone(data)
			}
			change(img)
			s := openStore(t, img.restore(t))
			defer closeStore(t, s)
			for job := range uint64(20) {
				logstoretest.Want(t, s, logstoretest.Key(job), logstoretest.Text(logstoretest.Key(job), 1000))
			}
			logstoretest.Put(t, s, logstoretest.Key(100), []byte("goes on"))
		})
	}
}

// A segment with a damaged record is kept after compaction has copied its other logs out. If those
// logs are then dropped and their copies removed, the kept segment must not bring them back.
func TestDamagedSegmentRevivesNothing(t *testing.T) {
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	text := func(job uint64) []byte { return logstoretest.Text(logstoretest.Key(job), 500) }
	for job := range uint64(40) {
		logstoretest.Put(t, s, logstoretest.Key(job), text(job))
	}
	logstoretest.Sync(t, s)
	tidyStore(t, s)
	closeStore(t, s)
	flipBit(t, segmentPath(o.Dir, 1), text(0))
	s = openStore(t, o)
	drop := func(from, to uint64) {
		t.Helper()
		for job := from; job < to; job++ {
			testenv.Must(t, s.Drop(logstoretest.Key(job)))
		}
		for range 3 {
			tidyStore(t, s)
		}
	}
	drop(2, 40) // Compaction copies log 1 out of the segment that the damaged log 0 keeps alive.
	if at := s.ix.logs[logstoretest.Key(1)].first.seg; at == 1 {
		t.Fatal("log 1 was not copied forward")
	}
	drop(1, 2)
	logstoretest.Put(t, s, logstoretest.Key(50), make([]byte, 5000)) // closes the segment with the copy
	drop(50, 51)
	logstoretest.Put(t, s, logstoretest.Key(51), make([]byte, 5000))
	drop(51, 52)
	closeStore(t, s)
	s = openStore(t, o)
	defer closeStore(t, s)
	for k := range s.Keys() {
		if k != logstoretest.Key(0) {
			t.Errorf("log %v came back", k)
		}
	}
}

// When nothing of a segment can be read it is set aside, not deleted, and the
// logs elsewhere stay readable.
func TestUnreadableSegmentIsQuarantined(t *testing.T) {
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	for job := range uint64(20) {
		logstoretest.Put(t, s, logstoretest.Key(job), logstoretest.Text(logstoretest.Key(job), 1000))
	}
	closeStore(t, s)
	path := segmentPath(o.Dir, 2)
	data, err := os.ReadFile(path)
	testenv.Must(t, err)
	data[0] ^= 1
	testenv.Must(t, os.WriteFile(path, data, 0o600))
	s = openStore(t, o)
	defer closeStore(t, s)
	if _, err := os.Stat(path + ".damaged"); err != nil {
		t.Error(err)
	}
	whole := 0
	for job := range uint64(20) {
		if have, err := logstoretest.Read(s, logstoretest.Key(job)); err == nil && len(have) == 1000 {
			whole++
		}
	}
	if whole < 14 || whole > 18 {
		t.Errorf("%d of 20 logs are whole without one of about seven segments", whole)
	}
}

func TestOpenRefuses(t *testing.T) {
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	if _, err := Open(o); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Errorf("opened twice: %v", err)
	}
	closeStore(t, s)
	testenv.Must(t, os.WriteFile(filepath.Join(o.Dir, "notes.seg"), nil, 0o600))
	if _, err := Open(o); err == nil || !strings.Contains(err.Error(), "notes.seg") {
		t.Errorf("a foreign file: %v", err)
	}
	for _, bad := range []Options{{}, {Dir: o.Dir, SegmentBytes: 1}, {Dir: o.Dir, SegmentBytes: 2 << 30}, {Dir: o.Dir, BudgetBytes: 1 << 20}} {
		if _, err := Open(bad); err == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
}

func TestFileModes(t *testing.T) {
	o := testOptions(filepath.Join(t.TempDir(), "logs"))
	s := openStore(t, o)
	logstoretest.Put(t, s, logstoretest.Key(1), logstoretest.Text(logstoretest.Key(1), 10_000))
	logstoretest.Put(t, s, logstoretest.Key(2), []byte("x"))
	logstoretest.Sync(t, s)
	tidyStore(t, s)
	closeStore(t, s)
	if info, err := os.Stat(o.Dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("directory: %v, %v", info.Mode(), err)
	}
	names, err := os.ReadDir(o.Dir)
	if err != nil || len(names) < 4 {
		t.Fatalf("%d files, %v", len(names), err)
	}
	for _, n := range names {
		if info, err := n.Info(); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", n.Name(), info.Mode(), err)
		}
	}
}
