package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
)

// A snapshot file is a header followed by the machine's state, compressed. The header has this
// magic with the version, the index of the last entry in the snapshot, and the total size of all
// entries up to that index.
var snapshotMagic = [8]byte{'W', 'E', 'I', 'R', 'S', 'N', 'P', 1}

type snapshotHeader struct {
	index uint64
	bytes uint64
}

const headerSize = len(snapshotMagic) + 16

func (h snapshotHeader) encodeHeader() []byte {
	b := append(make([]byte, 0, headerSize), snapshotMagic[:]...)
	b = binary.BigEndian.AppendUint64(b, h.index)
	return binary.BigEndian.AppendUint64(b, h.bytes)
}

// openSnapshot reads a snapshot's header, and returns it with a reader of the decompressed state.
func openSnapshot(r io.Reader) (h snapshotHeader, state io.ReadCloser, err error) {
	var b [headerSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return h, nil, fmt.Errorf("read snapshot header: %w", err)
	}
	if [8]byte(b[:8]) != snapshotMagic {
		return h, nil, errors.New("read snapshot header: unknown format version: upgrade this node")
	}
	h.index = binary.BigEndian.Uint64(b[8:])
	h.bytes = binary.BigEndian.Uint64(b[16:])
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return h, nil, fmt.Errorf("read snapshot: %w", err)
	}
	return h, z.IOReadCloser(), nil
}

// persistOptions describe how a snapshot is written.
type persistOptions struct {
	dir  string          // directory of the snapshot store
	rate int64           // bytes per second
	stop <-chan struct{} // closed when the node stops, which aborts the snapshot
}

// persister writes one snapshot in the background.
type persister struct {
	snapshot Snapshot
	index    uint64
	bytes    uint64
	options  persistOptions
	newest   *newestSnapshot
	metrics  *metrics
}

func (p *persister) Release() { p.snapshot.Release() }

func (p *persister) Persist(sink raft.SnapshotSink) error {
	begun := time.Now()
	w := &pacedWriter{
		to: sink, file: filepath.Join(p.options.dir, sink.ID()+".tmp", "state.bin"),
		pace: pacer{rate: p.options.rate, begun: begun, stop: p.options.stop},
	}
	if err := p.writeSnapshot(w); err != nil {
		return fmt.Errorf("write snapshot at index %d: %w", p.index, err)
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finish snapshot at index %d: %w", p.index, err)
	}
	p.newest.reloadInfo()
	p.metrics.snapshot.Observe(time.Since(begun).Seconds())
	return nil
}

func (p *persister) writeSnapshot(w io.Writer) error {
	if _, err := w.Write(snapshotHeader{p.index, p.bytes}.encodeHeader()); err != nil {
		return err
	}
	// Use one goroutine: concurrent commits need the other cores.
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	slow := &pacer{rate: encodeRate, begun: time.Now(), stop: p.options.stop}
	if _, err := p.snapshot.WriteTo(pausingWriter{z, slow}); err != nil {
		return errors.Join(err, z.Close())
	}
	return z.Close()
}

// encodeRate is how many bytes of the state are encoded and compressed per second. That takes
// about a third of a core, so that commits do not wait for the CPU.
const encodeRate = 64 << 20

// encodeChunkBytes is how many bytes are encoded between pauses: a few milliseconds of work.
const encodeChunkBytes = 256 << 10

// Slowly returns a writer that is throttled like the encoding of a snapshot, for other work that
// reads a whole state. Writes fail once stop is closed.
func Slowly(to io.Writer, stop <-chan struct{}) io.Writer {
	return pausingWriter{to, &pacer{rate: encodeRate, begun: time.Now(), stop: stop}}
}

// pausingWriter is a writer that pauses to stay within its pacer's rate.
type pausingWriter struct {
	to    io.Writer
	pacer *pacer
}

func (w pausingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	if err == nil {
		err = w.pacer.throttleBytes(int64(n), encodeChunkBytes)
	}
	return n, err
}

// pacer limits the rate of work by making its caller wait.
type pacer struct {
	rate  int64 // bytes per second
	begun time.Time
	stop  <-chan struct{} // closed to abort the work
	done  int64
	owed  int64 // bytes since the last wait
}

// throttleBytes counts n bytes of work. Whenever portion bytes have accumulated, it waits until the
// average is back down to the rate.
func (p *pacer) throttleBytes(n, portion int64) error {
	p.done += n
	p.owed += n
	if p.owed < portion {
		return nil
	}
	p.owed = 0
	select {
	case <-time.After(time.Duration(p.done*int64(time.Second)/p.rate) - time.Since(p.begun)):
		return nil
	case <-p.stop:
		return ErrClosed
	}
}

// syncChunkBytes is how much of a snapshot is synced at once. A single large sync at the end would
// delay the syncs of the Raft log.
const syncChunkBytes = 2 << 20

// pacedWriter writes no faster than its rate, and syncs small portions.
type pacedWriter struct {
	to       io.Writer
	file     string // path of the file that the writer "to" writes
	pace     pacer
	unsynced int64
}

func (w *pacedWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.unsynced += int64(n)
	if err != nil || w.unsynced < syncChunkBytes {
		return n, err
	}
	portion := w.unsynced
	w.unsynced = 0
	if err := syncFile(w.file); err != nil {
		return n, err
	}
	return n, w.pace.throttleBytes(portion, 0)
}

// syncFile flushes a file that someone else is writing.
func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
