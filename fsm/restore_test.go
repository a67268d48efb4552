package fsm_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// busyState is a state with a bit of everything.
func busyState(t testing.TB, commands int) *fsm.State {
	t.Helper()
	s, g := fsm.New(), fsmtest.NewGenerator(7)
	for range commands {
		s.Apply(g.Next(s))
	}
	s.Apply(fsmtest.CreatePool("staffed", &pb.PoolConfig{})) // the random commands may have left no worker
	s.Apply(fsmtest.RegisterWorker("staffed", "w1", 1))
	return s
}

// splitRecords decodes a snapshot into its records.
func splitRecords(t testing.TB, data []byte) []*pb.SnapshotRecord {
	t.Helper()
	var all []*pb.SnapshotRecord
	for len(data) > 0 {
		size, n := binary.Uvarint(data)
		m := new(pb.SnapshotRecord)
		if err := proto.Unmarshal(data[n:n+int(size)], m); err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
		data = data[n+int(size):]
	}
	return all
}

func joinRecords(t testing.TB, all []*pb.SnapshotRecord) []byte {
	t.Helper()
	var data []byte
	for _, m := range all {
		record, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		data = append(binary.AppendUvarint(data, uint64(len(record))), record...)
	}
	return data
}

// Restore refuses damaged snapshots, says what is wrong and where, and leaves the state unchanged.
func TestRestoreRefuses(t *testing.T) {
	good := snapshot(t, busyState(t, 1100))
	// spoil returns a copy of the snapshot with change applied to its records. It then corrects the
	// record count in the header.
	spoil := func(change func(all []*pb.SnapshotRecord) []*pb.SnapshotRecord) []byte {
		all := change(splitRecords(t, good))
		if h := all[0].GetHeader(); h != nil && h.GetRecords() != 1<<40 {
			h.Records = uint64(len(all) - 1)
		}
		return joinRecords(t, all)
	}
	each := func(change func(m *pb.SnapshotRecord)) []byte {
		return spoil(func(all []*pb.SnapshotRecord) []*pb.SnapshotRecord {
			for _, m := range all {
				change(m)
			}
			return all
		})
	}
	for _, c := range []struct {
		name string
		data []byte
		want string
	}{
		{"empty", nil, "empty or cut off"},
		{"cut in a record", good[:len(good)-3], "ends after"},
		{"more at the end", append(slices.Clone(good), 0), "more data after the last"},
		{"text", []byte("hello, this is not a snapshot of anything at all, is it not so, dear friend, as we have said more than once?"), "header"},
		{"huge record", binary.AppendUvarint(nil, 1<<40), "the limit is"},
		{"newer version", each(func(m *pb.SnapshotRecord) {
			if h := m.GetHeader(); h != nil {
				h.Version = 2
			}
		}), "version 2"},
		{"newer level", each(func(m *pb.SnapshotRecord) {
			if h := m.GetHeader(); h != nil {
				h.FeatureLevel = fsm.FeatureLevel + 1
			}
		}), "upgrade this node"},
		{"more records promised", each(func(m *pb.SnapshotRecord) {
			if h := m.GetHeader(); h != nil {
				h.Records = 1 << 40
			}
		}), "ends after"},
		{"no header", spoil(func(all []*pb.SnapshotRecord) []*pb.SnapshotRecord { return all[1:] }), "not a snapshot"},
		{"unknown record", spoil(func(all []*pb.SnapshotRecord) []*pb.SnapshotRecord {
			return append(all, &pb.SnapshotRecord{})
		}), "unknown kind"},
		{"repeated record", spoil(func(all []*pb.SnapshotRecord) []*pb.SnapshotRecord {
			return slices.Insert(all, 1, all[1])
		}), "repeated or out of order"},
		{"sections swapped", spoil(func(all []*pb.SnapshotRecord) []*pb.SnapshotRecord {
			i := slices.IndexFunc(all, func(m *pb.SnapshotRecord) bool { return m.GetKey() != nil })
			key := all[i]
			return slices.Insert(slices.Delete(all, i, i+1), 1, key)
		}), "earlier section"},
		{"job of no pool", each(func(m *pb.SnapshotRecord) {
			if j := m.GetJob(); j != nil {
				j.Job.Pool = "nowhere"
			}
		}), `there is no pool "nowhere"`},
		{"job in no state", each(func(m *pb.SnapshotRecord) {
			if j := m.GetJob(); j != nil && len(j.Job.Attempts) == 0 {
				j.Job.State = 99
			}
		}), "do not match its state"},
		{"lease from the future", each(func(m *pb.SnapshotRecord) {
			if j := m.GetJob(); j != nil && len(j.Job.Attempts) > 0 {
				j.Job.Attempts[0].Lease = 1 << 63
			}
		}), "never given"},
		{"short digest", each(func(m *pb.SnapshotRecord) {
			if w := m.GetWorker(); w != nil {
				w.KeySha256 = []byte("short")
			}
		}), "a SHA-256 has 32"},
		{"bad rate", each(func(m *pb.SnapshotRecord) {
			if c := m.GetClient(); c != nil {
				c.Client.Rate = 0
			}
		}), "rate 0"},
		{"key of no job", each(func(m *pb.SnapshotRecord) {
			if k := m.GetKey(); k != nil {
				k.Job = 1 << 40
			}
		}), "names job"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := busyState(t, 50)
			before := s.Hash()
			err := s.Restore(bytes.NewReader(c.data))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error is %v; want %q in it", err, c.want)
			}
			if s.Hash() != before {
				t.Error("the state has changed")
			}
		})
	}
}

// I/O errors are returned to the caller.
func TestSnapshotErrors(t *testing.T) {
	s, full := busyState(t, 100), errors.New("no space left on device")
	if _, err := s.WriteTo(failingWriter{full}); !errors.Is(err, full) {
		t.Errorf("write says %v", err)
	}
	if err := s.Restore(iotest.ErrReader(full)); !errors.Is(err, full) {
		t.Errorf("restore says %v", err)
	}
}

type failingWriter struct{ err error }

func (f failingWriter) Write([]byte) (int, error) { return 0, f.err }

// FuzzRestore restores damaged snapshots. Restore must never panic: it returns an error, or a valid
// state that writes the same snapshot again.
func FuzzRestore(f *testing.F) {
	f.Add(snapshot(f, fsm.New()))
	for _, commands := range []int{20, 60, 150} {
		f.Add(snapshot(f, busyState(f, commands)))
	}
	f.Fuzz(func(t *testing.T, data []byte) { surviveRestore(t, data) })
}

// surviveRestore restores a snapshot and, if that succeeds, keeps using the state.
func surviveRestore(t *testing.T, data []byte) (restored bool) {
	t.Helper()
	s := fsm.New()
	if s.Restore(bytes.NewReader(data)) != nil {
		return false
	}
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	if again := restore(t, snapshot(t, s)); again.Hash() != s.Hash() {
		t.Fatal("it changes when it is written and restored")
	}
	g := fsmtest.NewGenerator(6)
	for range 60 {
		s.Apply(g.Next(s))
	}
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	return true
}

// TestRestoreOfDamagedRecords changes one field of a valid snapshot at a time, with the same
// expectations as FuzzRestore.
func TestRestoreOfDamagedRecords(t *testing.T) {
	good := snapshot(t, busyState(t, 1200))
	r := rand.New(rand.NewPCG(1, 2))
	restored := 0
	rounds := testenv.Shrink(t, 800, 200)
	for n := range rounds {
		all := splitRecords(t, good)
		what := damageField(r, all[r.IntN(len(all))].ProtoReflect())
		t.Run("", func(t *testing.T) {
			if surviveRestore(t, joinRecords(t, all)) {
				restored++
			}
			if t.Failed() {
				t.Logf("round %d: %s", n, what)
			}
		})
	}
	if restored == 0 || restored == rounds {
		t.Errorf("%d of %d damaged snapshots are restored: the damage proves nothing", restored, rounds)
	}
}

// damageField changes a random field, at any depth, and returns its name.
func damageField(r *rand.Rand, m protoreflect.Message) string {
	fields := m.Descriptor().Fields()
	f := fields.Get(r.IntN(fields.Len()))
	if m.Descriptor().Name() == "SnapshotRecord" {
		f = m.WhichOneof(m.Descriptor().Oneofs().Get(0))
	}
	name := string(f.FullName())
	switch {
	case f.IsList():
		list := m.Mutable(f).List()
		if list.Len() == 0 || r.IntN(4) == 0 {
			list.Append(list.NewElement())
		} else if f.Kind() == protoreflect.MessageKind {
			return damageField(r, list.Get(r.IntN(list.Len())).Message())
		} else {
			list.Set(r.IntN(list.Len()), list.NewElement())
		}
	case f.Kind() == protoreflect.MessageKind:
		return damageField(r, m.Mutable(f).Message())
	case r.IntN(3) == 0:
		m.Clear(f)
	default:
		m.Set(f, oddValue(r, f.Kind()))
	}
	return name
}

func oddValue(r *rand.Rand, kind protoreflect.Kind) protoreflect.Value {
	number := []int64{0, 1, 2, 7, -1, 1000, 1 << 31, 1 << 44, 1 << 62, math.MaxInt64, math.MinInt64}[r.IntN(11)]
	text := []string{"", "pool1", "client1", "w1", "key1", "cap-1", "no such", "\x00", strings.Repeat("x", 300)}[r.IntN(9)]
	switch kind {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(fsmtest.Sum(text))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(number))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64([]float64{0, -1, 0.5, 1e300, math.NaN(), math.Inf(1)}[r.IntN(6)])
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(number))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(number))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(number)
	}
	return protoreflect.ValueOfUint64(uint64(number))
}
