package logtime

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var began = time.UnixMilli(1_800_000_000_000)

func TestShortBuildNeedsFewBytes(t *testing.T) {
	var r Recorder
	r.Record(0, []byte("one\n"), began)
	r.Record(4, []byte("two\n"), began.Add(time.Millisecond))
	r.Record(8, []byte("three\n"), began.Add(3*time.Second))
	data := r.Marks().Encode()
	marks, err := Decode(data)
	if err != nil || len(data) > 12 {
		t.Fatalf("%d bytes, %v", len(data), err)
	}
	for offset, want := range map[int64]time.Duration{0: 0, 7: 0, 8: 3 * time.Second, 99: 3 * time.Second} {
		if at, ok := marks.At(offset); !ok || at.Sub(began) != want {
			t.Errorf("byte %d was written after %v, want %v", offset, at.Sub(began), want)
		}
	}
	if _, ok := marks[1:].At(7); ok {
		t.Error("a byte before the first mark has a time")
	}
}

func TestLongBuildKeepsSilencesAndSections(t *testing.T) {
	type write struct {
		offset int64
		at     time.Time
		exact  bool
	}
	var r Recorder
	var writes []write
	var relayed Marks // the marks as the leader merges them
	random, now, offset := rand.New(rand.NewPCG(1, 2)), began, int64(0)
	for i := range 100_000 {
		line, exact := "--- PASS: TestSomething (0.00s)\n", true
		now = now.Add(time.Duration(10+random.IntN(100)) * time.Millisecond)
		switch {
		case i%5000 == 17:
			now = now.Add(time.Minute)
		case i%1000 == 3:
			line = "done\n::group::next\n"
		default:
			exact = false
		}
		r.Record(offset, []byte(line), now)
		relayed = relayed.Merge(r.Marks().Covering(offset, int64(len(line))))
		writes = append(writes, write{offset, now, exact})
		offset += int64(len(line))
	}
	for name, marks := range map[string]Marks{"recorded": r.Marks(), "relayed": relayed} {
		marks, err := Decode(marks.Encode())
		if err != nil {
			t.Fatal(name, err)
		}
		for _, w := range writes {
			at, _ := marks.At(w.offset)
			if off := w.at.Sub(at); off < 0 || off > now.Sub(began)/300 || (w.exact && off != 0) {
				t.Fatalf("%s: the time of %+v is wrong by %v", name, w, off)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Marks{{0, 5, false}, {9, 70, true}}.Encode())
	f.Add([]byte{format, 0, 2, 0, 2})
	f.Add([]byte{format, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0})
	f.Add([]byte{format, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		marks, err := Decode(data)
		if err != nil {
			return
		}
		for _, m := range []Marks{marks, Marks{{3, 1 << 40, false}}.Merge(marks)} {
			if again, err := Decode(m.Encode()); err != nil || !slices.Equal(again, m) {
				t.Errorf("%v became %v, %v", m, again, err)
			}
		}
	})
}
