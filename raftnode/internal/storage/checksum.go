package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// errChecksum means that a stored entry is not what was written.
var errChecksum = errors.New("its checksum does not match")

// checkedLog is a log store that detects damaged entries: a flipped bit on the disk would
// otherwise make this node's state differ from the cluster's, unnoticed. It appends a checksum
// to an entry's extensions, a field that Raft leaves to its users. Entries of older releases
// have no checksum and pass.
type checkedLog struct{ logStore }

const checksumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entryChecksum covers all replicated fields of an entry.
func entryChecksum(l *raft.Log, extensions []byte) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	sum := crc32.Update(0, castagnoli, head[:])
	sum = crc32.Update(sum, castagnoli, extensions)
	return crc32.Update(sum, castagnoli, l.Data)
}

func (c checkedLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs adds the checksums to copies of the entries, because Raft is sending the originals to
// followers.
func (c checkedLog) StoreLogs(logs []*raft.Log) error {
	copies := make([]raft.Log, len(logs))
	pointers := make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		pointers[i] = &copies[i]
		n := len(l.Extensions)
		copies[i].Extensions = binary.BigEndian.AppendUint32(l.Extensions[:n:n], entryChecksum(l, l.Extensions))
	}
	return c.logStore.StoreLogs(pointers)
}

func (c checkedLog) GetLog(index uint64, l *raft.Log) error {
	if err := c.logStore.GetLog(index, l); err != nil {
		return err
	}
	n := len(l.Extensions) - checksumSize
	if n < 0 {
		return nil
	}
	sum := binary.BigEndian.Uint32(l.Extensions[n:])
	l.Extensions = l.Extensions[:n]
	if n == 0 {
		l.Extensions = nil
	}
	if l.Index != index || sum != entryChecksum(l, l.Extensions) {
		return errChecksum
	}
	return nil
}
