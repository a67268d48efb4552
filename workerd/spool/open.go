package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/sys/bootid"
	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/proto/logtime"
)

const (
	versionFile = "version" // holds the directory's format version; 1 if missing
	version     = 1
	bootIDFile  = "boot-id"
)

// Open opens the spool in dir, or creates it with mode 0700, and loads the logs of
// earlier processes. It ignores files that are not logs. budget limits the total size of
// all logs, in bytes.
func Open(dir string, budget int64) (*Spool, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	if err := checkVersion(filepath.Join(dir, versionFile)); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	s := newSpool(directory{dir}, budget)
	for _, e := range entries {
		if err := s.loadLog(dir, e.Name()); err != nil {
			return nil, fmt.Errorf("open spool: %w", err)
		}
	}
	s.loadTimes(dir, entries)
	if err := s.verifyAfterReboot(dir); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	for _, l := range s.Pending() {
		s.markChanged(l)
	}
	return s, nil
}

// checkVersion refuses a spool written by a later release. Version 1 has no version file.
func checkVersion(path string) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(b) == 0) {
		return nil
	}
	if err != nil {
		return err
	}
	found, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return fmt.Errorf("read %s: it has no version number", path)
	}
	return dataformat.Check(path, found, version)
}

// loadLog loads a log of an earlier process.
func (s *Spool) loadLog(dir, name string) error {
	id, end, finished, ok := parseName(name)
	if !ok {
		return nil
	}
	info, err := os.Stat(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	if other, ok := s.logs[id.Lease]; ok {
		return fmt.Errorf("two logs of lease %d: %q and %q; remove the wrong one", id.Lease, openName(other.id), name)
	}
	f := &file{dir: dir, id: id, name: name}
	s.logs[id.Lease] = &Log{id: id, spool: s, file: f, size: info.Size(), end: end, finished: finished, dirty: true}
	s.used += info.Size()
	return nil
}

// verifyAfterReboot repairs the logs if the machine has restarted since the spool was last
// opened. Otherwise they cannot have changed.
func (s *Spool) verifyAfterReboot(dir string) error {
	path := filepath.Join(dir, bootIDFile)
	last, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if string(last) == bootid.Read() {
		return nil
	}
	for _, l := range s.logs {
		if err := l.repairAfterCrash(); err != nil {
			return err
		}
	}
	return os.WriteFile(path, []byte(bootid.Read()), 0o600)
}

// repairAfterCrash checks whether a log lost its end in a machine crash, and if so appends
// DamageNotice. A finished log is checked against the digest in its name. For an unfinished log,
// the spool's only sign of damage is zeros at its end.
func (l *Log) repairAfterCrash() error {
	if l.finished {
		if err := l.restoreHash(); err != nil {
			return err
		}
		if l.size == l.end.Bytes && bytes.Equal(l.hash.Sum(nil), l.end.SHA256[:]) {
			l.hash = nil
			l.hasChecksum = true
			return nil
		}
	}
	wasFinished := l.finished
	size := l.size
	if err := l.trimZeros(); err != nil {
		return fmt.Errorf("repair log of lease %d: %w", l.id.Lease, err)
	}
	if !wasFinished && l.size == size {
		return nil
	}
	l.finished = false
	err := l.MarkLostEnd()
	if err == nil && wasFinished {
		_, err = l.finish()
	}
	return err
}

// trimZeros removes the zeros at the end of a log. They appear after a crash because the file's
// space is reserved, so its new size may reach the disk before its text does.
func (l *Log) trimZeros() error {
	size := l.size
	buffer := make([]byte, 64<<10)
	for size > 0 {
		block := buffer[:min(size, int64(len(buffer)))]
		if _, err := l.file.readAt(block, size-int64(len(block))); err != nil {
			return err
		}
		text := bytes.TrimRight(block, "\x00")
		size -= int64(len(block) - len(text))
		if len(text) > 0 {
			break
		}
	}
	if size == l.size {
		return nil
	}
	l.spool.used -= l.size - size
	l.size = size
	l.hash = nil
	l.times.recorder = logtime.Resume(l.times.recorder.Marks().Covering(0, size))
	return os.Truncate(l.file.(*file).path(), size)
}
