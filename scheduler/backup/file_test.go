package backup

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func header() *pb.SnapshotFile {
	return &pb.SnapshotFile{ClusterId: "c1", Node: "n1", SavedMs: 1000, Index: 7, Term: 2, FeatureLevel: fsm.InitialLevel, Version: "v1.2.3"}
}

func writeSnapshot(t *testing.T, state io.WriterTo) []byte {
	t.Helper()
	var file bytes.Buffer
	if err := Write(&file, header(), state); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestFile(t *testing.T) {
	s, g := fsm.New(), fsmtest.NewGenerator(1)
	for range 2000 {
		s.Apply(g.Next(s))
	}
	file := writeSnapshot(t, s)
	f, err := Open(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	again, err := f.State()
	if err != nil || again.Hash() != s.Hash() {
		t.Errorf("another state came back: %v", err)
	}
	info, err := Inspect(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	want := header()
	want.Format, want.Content = format, Content(s)
	if !proto.Equal(info, want) || want.Content.Pools == 0 || want.Content.JobsFinished == 0 {
		t.Errorf("the file has %v, want %v", info, want)
	}
}

// A file is read whole or not at all, wherever it is cut or damaged.
func TestDamagedFiles(t *testing.T) {
	s := fsm.New()
	s.Apply(fsmtest.CreatePool("linux", nil))
	file := writeSnapshot(t, s)
	for i := range file {
		cut := file[:i]
		damaged := bytes.Clone(file)
		damaged[i] ^= 0x10
		for what, data := range map[string][]byte{"cut off": cut, "damaged": damaged} {
			_, err := Inspect(bytes.NewReader(data))
			if (i < len(magic) && (err == nil || !strings.Contains(err.Error(), "not a snapshot file"))) || (i >= len(magic) && !errors.Is(err, ErrDamaged)) {
				t.Fatalf("%s at byte %d of %d: %v", what, i, len(file), err)
			}
		}
	}
	if _, err := Inspect(bytes.NewReader(append(file, 0))); !errors.Is(err, ErrDamaged) {
		t.Errorf("with another byte at its end: %v", err)
	}
	broken := errors.New("the network is down")
	if _, err := Inspect(io.MultiReader(bytes.NewReader(file[:len(file)-1]), failingReader{broken})); !errors.Is(err, broken) {
		t.Errorf("a file that cannot be read: %v", err)
	}
}

type failingReader struct{ error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.error }
