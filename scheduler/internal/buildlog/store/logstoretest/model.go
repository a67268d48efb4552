package logstoretest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// modelLog is the expected state of a log.
type modelLog struct {
	text     []byte
	complete bool
}

// model applies each command to a store and to a map, and compares the results.
type model struct {
	t    *testing.T
	m    Maker
	r    *rand.Rand
	dir  string
	s    store.Store
	logs map[store.Key]*modelLog
}

func testModel(t *testing.T, m Maker) {
	for seed := range uint64(8) {
		x := &model{t: t, m: m, r: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir(), logs: map[store.Key]*modelLog{}}
		x.s = m.Open(t, x.dir)
		for step := range 600 {
			x.randomStep()
			if step%50 == 49 {
				x.compareLogs()
			}
			if t.Failed() {
				t.Fatalf("seed %d, step %d", seed, step)
			}
		}
		testenv.Must(t, x.s.Close())
	}
}

func (x *model) randomStep() {
	k := Key(uint64(x.r.IntN(25)))
	switch n := x.r.IntN(100); {
	case n < 55:
		x.checkAppend(k)
	case n < 75:
		x.checkComplete(k)
	case n < 88:
		if err := x.s.Drop(k); err != nil {
			x.t.Errorf("drop: %v", err)
		}
		delete(x.logs, k)
	case n < 92:
		Sync(x.t, x.s)
	case n < 97:
		if x.m.Tidy != nil {
			x.m.Tidy(x.t, x.s)
		}
	default:
		if err := x.s.Close(); err != nil {
			x.t.Errorf("close: %v", err)
		}
		x.s = x.m.Open(x.t, x.dir)
	}
}

func (x *model) checkAppend(k store.Key) {
	l := x.logs[k]
	if l == nil {
		l = &modelLog{}
	}
	back := x.r.IntN(min(len(l.text), 50) + 1)
	fresh := Text(store.Key{Job: x.r.Uint64()}, x.r.IntN(900))
	if x.r.IntN(5) == 0 { // make the data compressible
		back = 0
		fresh = bytes.Repeat(fresh, 12)
	}
	data := append(bytes.Clone(l.text[len(l.text)-back:]), fresh...)
	end, err := x.appendOrPut(k, int64(len(l.text)-back), data)
	if l.complete && len(fresh) > 0 {
		if !errors.Is(err, store.ErrComplete) {
			x.t.Errorf("append to complete log %v: %v", k, err)
		}
		return
	}
	if len(fresh) > 0 {
		l.text = append(l.text, fresh...)
		x.logs[k] = l
	}
	if err != nil || end != int64(len(l.text)) {
		x.t.Errorf("append to log %v: end %d, %v; want %d", k, end, err, len(l.text))
	}
}

// appendOrPut appends with Append or Put.
func (x *model) appendOrPut(k store.Key, offset int64, data []byte) (int64, error) {
	if x.r.IntN(2) == 0 {
		return x.s.Append(k, offset, data)
	}
	w := x.s.Put([]store.Piece{{Key: k, Offset: offset, Data: data, Packed: logpack.Pack(data)}})
	return w[0].End, w[0].Err
}

func (x *model) checkComplete(k store.Key) {
	l := x.logs[k]
	if l == nil {
		return
	}
	if err := x.s.Complete(k, int64(len(l.text)), sha256.Sum256(l.text)); err != nil {
		x.t.Errorf("complete: %v", err)
	}
	l.complete = true
}

func (x *model) compareLogs() {
	for k, l := range x.logs {
		have, err := Read(x.s, k)
		if err != nil || !bytes.Equal(have, l.text) {
			x.t.Errorf("log %v: %d bytes, want %d, or they differ; %v", k, len(have), len(l.text), err)
		}
		wantPacked(x.t, x.s, k, l.text)
		if info, _ := x.s.Stat(k); info.Complete != l.complete || info.Damaged || info.Expired {
			x.t.Errorf("log %v: %+v, want complete %v", k, info, l.complete)
		}
		if n, d, err := x.s.Digest(k); err != nil || n != int64(len(l.text)) || d != sha256.Sum256(l.text) {
			x.t.Errorf("log %v: digest of %d bytes, %v", k, n, err)
		}
	}
	for k := range x.s.Keys() {
		if x.logs[k] == nil {
			x.t.Errorf("log %v was dropped and is there", k)
		}
	}
}
