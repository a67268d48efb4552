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

func (m *model) randomStep() {
	k := Key(uint64(m.r.IntN(25)))
	switch n := m.r.IntN(100); {
	case n < 55:
		m.checkAppend(k)
	case n < 75:
		m.checkComplete(k)
	case n < 88:
		if err := m.s.Drop(k); err != nil {
			m.t.Errorf("drop: %v", err)
		}
		delete(m.logs, k)
	case n < 92:
		Sync(m.t, m.s)
	case n < 97:
		if m.m.Tidy != nil {
			m.m.Tidy(m.t, m.s)
		}
	default:
		if err := m.s.Close(); err != nil {
			m.t.Errorf("close: %v", err)
		}
		m.s = m.m.Open(m.t, m.dir)
	}
}

func (m *model) checkAppend(k store.Key) {
	l := m.logs[k]
	if l == nil {
		l = &modelLog{}
	}
	back := m.r.IntN(min(len(l.text), 50) + 1)
	fresh := Text(store.Key{Job: m.r.Uint64()}, m.r.IntN(900))
	if m.r.IntN(5) == 0 { // make the data compressible
		back = 0
		fresh = bytes.Repeat(fresh, 12)
	}
	data := append(bytes.Clone(l.text[len(l.text)-back:]), fresh...)
	end, err := m.appendOrPut(k, int64(len(l.text)-back), data)
	if l.complete && len(fresh) > 0 {
		if !errors.Is(err, store.ErrComplete) {
			m.t.Errorf("append to complete log %v: %v", k, err)
		}
		return
	}
	if len(fresh) > 0 {
		l.text = append(l.text, fresh...)
		m.logs[k] = l
	}
	if err != nil || end != int64(len(l.text)) {
		m.t.Errorf("append to log %v: end %d, %v; want %d", k, end, err, len(l.text))
	}
}

// appendOrPut appends with Append or Put.
func (m *model) appendOrPut(k store.Key, offset int64, data []byte) (int64, error) {
	if m.r.IntN(2) == 0 {
		return m.s.Append(k, offset, data)
	}
	w := m.s.Put([]store.Piece{{Key: k, Offset: offset, Data: data, Packed: logpack.Pack(data)}})
	return w[0].End, w[0].Err
}

func (m *model) checkComplete(k store.Key) {
	l := m.logs[k]
	if l == nil {
		return
	}
	if err := m.s.Complete(k, int64(len(l.text)), sha256.Sum256(l.text)); err != nil {
		m.t.Errorf("complete: %v", err)
	}
	l.complete = true
}

func (m *model) compareLogs() {
	for k, l := range m.logs {
		have, err := Read(m.s, k)
		if err != nil || !bytes.Equal(have, l.text) {
			m.t.Errorf("log %v: %d bytes, want %d, or they differ; %v", k, len(have), len(l.text), err)
		}
		wantPacked(m.t, m.s, k, l.text)
		if info, _ := m.s.Stat(k); info.Complete != l.complete || info.Damaged || info.Expired {
			m.t.Errorf("log %v: %+v, want complete %v", k, info, l.complete)
		}
		if n, d, err := m.s.Digest(k); err != nil || n != int64(len(l.text)) || d != sha256.Sum256(l.text) {
			m.t.Errorf("log %v: digest of %d bytes, %v", k, n, err)
		}
	}
	for k := range m.s.Keys() {
		if m.logs[k] == nil {
			m.t.Errorf("log %v was dropped and is there", k)
		}
	}
}
