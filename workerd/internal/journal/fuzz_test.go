package journal

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// journalBytes returns a journal file with the given number of leases, and the end of each record.
func journalBytes(t testing.TB, leases int) (file []byte, ends []int) {
	t.Helper()
	file = []byte(magic)
	for n := range uint64(leases) {
		for _, r := range []record{
			{kind: kindSeen, lease: n + 1, job: n + 100, attempt: 1},
			{kind: kindResult, lease: n + 1, outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Message: "exit code 2"}},
			{kind: kindSettled, lease: n + 1},
		}[:1+n%3] {
			var err error
			if file, err = r.appendTo(file); err != nil {
				t.Fatal(err)
			}
			ends = append(ends, len(file))
		}
	}
	return file, ends
}

// FuzzOpen opens an arbitrary file twice. Both times give the same state, and a known lease stays
// known. A journal of the current version is never refused.
func FuzzOpen(f *testing.F) {
	whole, _ := journalBytes(f, 5)
	f.Add(whole)
	f.Add(whole[:len(whole)-3])
	f.Add(append(bytes.Clone(whole[:60]), whole[70:]...))
	f.Add([]byte(magic))
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, file []byte) {
		if versionOf(file) > version {
			return // Open refuses a file of a newer version
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, fileName), file, 0o600); err != nil {
			t.Fatal(err)
		}
		first, second := openAgain(t, dir), openAgain(t, dir)
		if !reflect.DeepEqual(first.leases, second.leases) || first.highest != second.highest ||
			!slices.EqualFunc(first.results, second.results, equalResults) {
			t.Errorf("opened as %+v, then as %+v", first, second)
		}
	})
}

type opened struct {
	leases  []Lease
	results []Result
	highest uint64
}

func equalResults(a, b Result) bool { return a.Lease == b.Lease && proto.Equal(a.Outcome, b.Outcome) }

func openAgain(t *testing.T, dir string) opened {
	t.Helper()
	j, err := Open(dir, Options{Logger: hclog.NewNullLogger(), Sync: func(*os.File) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	o := opened{j.Unfinished(), j.Results(), j.Highest()}
	for _, l := range o.leases {
		if _, fresh := j.Begin(l); fresh {
			t.Errorf("lease %d is open, and would be started again", l.Number)
		}
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	return o
}

// FuzzDamage truncates or corrupts a valid journal. Every record that the damage did not touch must be
// read.
func FuzzDamage(f *testing.F) {
	f.Add(uint8(5), uint16(40), uint16(3), uint32(0), false)
	f.Add(uint8(9), uint16(200), uint16(1), uint32(1), true)
	f.Fuzz(func(t *testing.T, leases uint8, at, size uint16, with uint32, cut bool) {
		file, ends := journalBytes(t, int(leases%30))
		from := len(magic) + int(at)%(len(file)-len(magic)+1)
		to := min(from+int(size), len(file))
		if cut {
			file, to = file[:from], len(file)
		} else {
			for i := range file[from:to] {
				file[from+i] ^= binary.LittleEndian.AppendUint32(nil, with)[i%4]
			}
		}
		want, begin := 0, len(magic)
		for _, end := range ends {
			if end <= from || begin >= to {
				want++
			}
			begin = end
		}
		found, _, _ := readAll(file[len(magic):])
		if len(found) < want {
			t.Errorf("of %d records %d are sound, and %d are read", len(ends), want, len(found))
		}
		if cut && len(found) != want {
			t.Errorf("%d whole records are before the cut, and %d are read", want, len(found))
		}
	})
}
