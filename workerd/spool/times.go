package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/logtime"
)

// logTimes holds a log's time marks, which say when its parts were written. They are also kept in
// the file LEASE-JOB-ATTEMPT.times, so that they outlive the process. That file is not synced and
// may be missing: a problem with times never fails a build.
type logTimes struct {
	recorder logtime.Recorder
	unsaved  bool
	hasFile  bool
}

const (
	timesSuffix = ".times"
	timesHeader = 8 // bytes of the header: the length of the marks, and their CRC-32C
)

func timesName(id ID) string {
	return fmt.Sprintf("%d-%d-%d%s", id.Lease, id.Job, id.Attempt, timesSuffix)
}

// Marks returns when the parts of the log were written.
func (l *Log) Marks() logtime.Marks {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.times.recorder.Marks()
}

// recordTime notes that p is written now, at the log's end; mu is held. The first mark is saved
// only with the next mark or at a sync, so the shortest jobs need no .times file.
func (l *Log) recordTime(p []byte) {
	if l.times.recorder.Record(l.size, p, time.Now()) {
		l.times.unsaved = true
		if l.size > 0 {
			l.saveTimes()
		}
	}
}

// saveTimes writes the marks over the earlier ones; mu is held. It neither truncates nor renames the
// file, which would make some file systems write it out at once.
func (l *Log) saveTimes() {
	onDisk, ok := l.findFile()
	if !ok || !l.times.unsaved || l.dropped {
		return
	}
	f, err := os.OpenFile(filepath.Join(onDisk.dir, timesName(l.id)), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	marks := l.times.recorder.Marks().Encode()
	data := binary.LittleEndian.AppendUint32(nil, uint32(len(marks)))
	data = binary.LittleEndian.AppendUint32(data, crc32.Checksum(marks, castagnoli))
	_, err = f.Write(append(data, marks...))
	l.times.hasFile = true
	l.times.unsaved = errors.Join(err, f.Close()) != nil
}

// removeTimes removes the file of the marks; mu is held.
func (l *Log) removeTimes() error {
	onDisk, ok := l.findFile()
	if !ok || !l.times.hasFile {
		return nil
	}
	if err := os.Remove(filepath.Join(onDisk.dir, timesName(l.id))); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// loadTimes loads the marks of an earlier process, and removes those whose log is gone.
func (s *Spool) loadTimes(dir string, entries []fs.DirEntry) {
	for _, e := range entries {
		stem, isTimes := strings.CutSuffix(e.Name(), timesSuffix)
		id, _, _, ok := parseName(stem + ".open")
		if !isTimes || !ok {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if l := s.logs[id.Lease]; l != nil && l.id == id {
			l.times = logTimes{recorder: logtime.Resume(readTimes(path).Covering(0, l.size)), hasFile: true}
		} else {
			_ = os.Remove(path) // the next start tries again
		}
	}
}

// readTimes returns the marks in a file, or none if it is damaged.
func readTimes(path string) logtime.Marks {
	data, err := os.ReadFile(path)
	if err != nil || len(data) < timesHeader {
		return nil
	}
	size := binary.LittleEndian.Uint32(data)
	sum := binary.LittleEndian.Uint32(data[4:])
	data = data[timesHeader:]
	if int64(size) > int64(len(data)) || crc32.Checksum(data[:size], castagnoli) != sum {
		return nil
	}
	marks, _ := logtime.Decode(data[:size])
	return marks
}
