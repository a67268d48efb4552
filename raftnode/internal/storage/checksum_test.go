package storage

import (
	"testing"

	"github.com/hashicorp/raft"
)

// memoryLog is a log store of one entry.
type memoryLog struct {
	logStore
	entry raft.Log
}

func (m *memoryLog) StoreLogs(logs []*raft.Log) error { m.entry = *logs[0]; return nil }

func (m *memoryLog) GetLog(_ uint64, l *raft.Log) error { *l = m.entry; return nil }

func (m *memoryLog) damage(how func(*raft.Log)) *memoryLog { how(&m.entry); return m }

func (m *memoryLog) checked() checkedLog { return checkedLog{m} }

func TestChecksumCoversAnEntry(t *testing.T) {
	entry := raft.Log{Index: 7, Term: 3, Type: raft.LogCommand, Data: []byte("data"), Extensions: []byte("more")}
	stored := func() *memoryLog {
		m := &memoryLog{}
		must(t, m.checked().StoreLog(&entry))
		return m
	}
	var got raft.Log
	must(t, stored().checked().GetLog(7, &got))
	if string(got.Extensions) != "more" || string(entry.Extensions) != "more" {
		t.Fatalf("extensions %q, and the caller's %q", got.Extensions, entry.Extensions)
	}
	// an entry from a release without checksums
	must(t, (&memoryLog{entry: raft.Log{Index: 7, Data: []byte("old")}}).checked().GetLog(7, &got))
	for name, how := range map[string]func(*raft.Log){
		"term": func(l *raft.Log) { l.Term++ }, "index": func(l *raft.Log) { l.Index++ },
		"type": func(l *raft.Log) { l.Type = raft.LogNoop }, "data": func(l *raft.Log) { l.Data = []byte("date") },
		"extensions": func(l *raft.Log) { l.Extensions = append([]byte("l"), l.Extensions[1:]...) },
	} {
		if err := stored().damage(how).checked().GetLog(7, &got); err != errChecksum {
			t.Errorf("%s: %v", name, err)
		}
	}
}
