package journal

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// minCompactSize is the smallest size at which the file is rewritten without the leases
// that are over.
const minCompactSize = 1 << 20

// headroom is how much disk space is reserved beyond the file's end, so that results can be stored
// when the disk is full. It is enough for about 200 results of the largest size. When half of it is
// used, more is reserved.
const headroom = 1 << 20

// appendRecord applies a record to the state and adds it to the next flush. The caller holds mu. It
// fails only if the outcome cannot be encoded, and then changes nothing.
func (j *Journal) appendRecord(r record) (*flushBatch, error) {
	b, err := r.appendTo(j.pending)
	if err != nil {
		return nil, err
	}
	j.state.applyRecord(r)
	j.pending = b
	return j.batch, nil
}

// waitForFlush returns once a batch has been flushed. If no flush is running, the caller flushes for
// everyone.
func (j *Journal) waitForFlush(r *flushBatch) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for !r.done {
		if j.flushing {
			j.flushed.Wait()
		} else {
			j.flush()
		}
	}
	return r.err
}

// flush writes and syncs the pending records. The caller holds mu, which is released
// during the write. After an error the file's content is unknown, so the next flush
// writes the whole state to a new file.
func (j *Journal) flush() {
	r := j.batch
	data := j.pending
	j.batch = new(flushBatch)
	j.pending = nil
	if j.closed {
		r.done = true
		r.err = ErrClosed
		return
	}
	write := func() error { return j.appendToFile(data) }
	switch {
	case j.err != nil:
		image, err := j.encodeState()
		write = func() error { return errors.Join(err, j.replaceFile(image)) }
	case j.size+int64(len(data)) > j.compactSize:
		image, err := j.encodeState()
		write = func() error { return errors.Join(err, j.compactFile(image, data)) }
	}
	j.flushing = true
	j.mu.Unlock()

	start := time.Now()
	err := write()
	j.synced(time.Since(start))

	j.mu.Lock()
	j.flushing = false
	if err != nil {
		err = fmt.Errorf("write journal %q: %w", j.path(), err)
	}
	j.err = err
	r.done = true
	r.err = err
	j.flushed.Broadcast()
}

// appendToFile adds records to the file. Only the flusher calls it.
func (j *Journal) appendToFile(data []byte) error {
	j.reserveAhead(j.size + int64(len(data)))
	if _, err := j.file.WriteAt(data, j.size); err != nil {
		return err
	}
	j.size += int64(len(data))
	return j.sync(j.file)
}

// reserveAhead reserves space beyond the file's end. If the disk is full, the next flush tries
// again, and the space reserved earlier is used meanwhile.
func (j *Journal) reserveAhead(end int64) {
	if end+headroom/2 <= j.reservedTo {
		return
	}
	if reservedTo, err := diskspace.Reserve(j.file, end+headroom); err == nil {
		j.reservedTo = reservedTo
	}
}

// encodeState encodes the whole state.
func (j *Journal) encodeState() ([]byte, error) {
	b := []byte(magic)
	var err error
	for _, r := range j.state.minimalRecords() {
		var e error
		b, e = r.appendTo(b)
		err = errors.Join(err, e)
	}
	return b, err
}

// replaceFile atomically replaces the file. Only the flusher calls it.
func (j *Journal) replaceFile(image []byte) error {
	f, reservedTo, err := j.stageFile(image)
	if err != nil {
		return err
	}
	return j.installFile(f, reservedTo, image)
}

// compactFile replaces an intact file with a shorter one. If there is no space for a new
// file, it appends data to the old one.
func (j *Journal) compactFile(image, data []byte) error {
	f, reservedTo, err := j.stageFile(image)
	if diskspace.IsFull(err) {
		return j.appendToFile(data)
	}
	if err != nil {
		return err
	}
	return j.installFile(f, reservedTo, image)
}

func (j *Journal) stagingPath() string { return j.path() + ".new" }

// stageFile writes the new file beside the old one and reserves its space.
func (j *Journal) stageFile(image []byte) (f *os.File, reservedTo int64, err error) {
	f, err = osfile.OpenFile(j.stagingPath(), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, 0, err
	}
	reservedTo, err = diskspace.Reserve(f, int64(len(image))+headroom)
	if err == nil {
		_, err = f.Write(image)
	}
	if err == nil {
		err = j.sync(f)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close(), os.Remove(j.stagingPath()))
	}
	return f, reservedTo, nil
}

func (j *Journal) installFile(f *os.File, reservedTo int64, image []byte) error {
	if runtime.GOOS == "windows" && j.file != nil { // Windows cannot replace an open file.
		// If the rename then fails, the next append fails too, and the flush after it writes a new
		// file.
		_ = j.file.Close()
	}
	err := os.Rename(j.stagingPath(), j.path())
	if err == nil {
		err = osfile.SyncDir(j.dir)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if j.file != nil {
		// The new file has everything that the old one had, so an error of Close loses nothing.
		_ = j.file.Close()
	}
	j.file = f
	j.size = int64(len(image))
	j.reservedTo = reservedTo
	j.compactSize = max(minCompactSize, 4*j.size)
	return nil
}

// loadFile reads the file. It writes a new one if there is none, or if the old one has damage
// or a torn end.
func (j *Journal) loadFile() error {
	j.state = newState()
	b, err := os.ReadFile(j.path())
	if errors.Is(err, os.ErrNotExist) {
		b = nil
	} else if err != nil {
		return err
	}
	if err := dataformat.Check(j.path(), versionOf(b), version); err != nil {
		return err
	}

	// sound says that the file begins with its header. damage is the offset of the first damage after that, or
	// negative. end is where the intact records end.
	rest, sound := trimMagic(b)
	found, damage, end := readAll(rest)
	for _, r := range found {
		j.state.applyRecord(r)
	}
	j.wasWhole = sound && damage < 0
	j.highestAtOpen = j.state.highest
	if damage >= 0 || (!sound && len(b) > len(magic)) {
		// The lost records may have been leases, so treat every number up to the highest as seen.
		j.state.floor = j.state.highest
		j.log.Warn("journal was damaged: kept all intact records; leases up to highest_lease will not start again",
			"file", j.path(), "offset", len(b)-len(rest)+max(damage, 0), "highest_lease", j.state.highest)
	}
	if sound && damage < 0 && end == len(rest) {
		return j.openForAppend(int64(len(b)))
	}
	image, err := j.encodeState()
	if err != nil {
		return err
	}
	return j.replaceFile(image)
}

func (j *Journal) openForAppend(size int64) error {
	f, err := osfile.OpenFile(j.path(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	j.file = f
	j.size = size
	j.compactSize = max(minCompactSize, 4*size)
	j.reserveAhead(size)
	return nil
}

func trimMagic(b []byte) (rest []byte, sound bool) {
	if len(b) >= len(magic) && string(b[:len(magic)]) == magic {
		return b[len(magic):], true
	}
	return b, false
}
