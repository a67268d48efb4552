//go:build linux

package docker

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// stepLogs keeps the last log of each step in a file, because BuildKit does not replay logs.
// The least recently used files are removed first. Losing one does no harm.
type stepLogs struct {
	dir   string
	limit int64 // in bytes, for all logs together

	mu   sync.Mutex
	size int64
}

const (
	// maxStepLogsSize is the limit for all step logs together, in bytes.
	maxStepLogsSize = 256 << 20
	// stepLogOverhead counts for each log beside its size, since even a short one takes a block and an inode.
	stepLogOverhead = 4 << 10
)

func openStepLogs(dir string, limit int64) (*stepLogs, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open step logs: %w", err)
	}
	l := &stepLogs{dir: dir, limit: limit}
	return l, l.pruneOldest()
}

// saveLog keeps a log. The file's first line is a hash of the sources that the log depends on.
func (l *stepLogs) saveLog(key, sources string, log []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	file := l.logPath(key)
	content := append([]byte(digestOf(sources)+"\n"), log...)
	if err := osfile.ReplaceFile(file, content); err != nil {
		return fmt.Errorf("keep a step's log: %w", err)
	}
	l.size += int64(len(content)) + stepLogOverhead
	if l.size > l.limit {
		return l.pruneOldest()
	}
	return nil
}

// loadLog returns a step's last log, if there is one, and whether its sources were the same.
func (l *stepLogs) loadLog(key, sources string) (log []byte, same bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	file := l.logPath(key)
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, false
	}
	now := time.Now()
	_ = os.Chtimes(file, now, now) // if this fails, the log is only pruned earlier
	first, log, _ := bytes.Cut(content, []byte("\n"))
	return log, string(first) == digestOf(sources)
}

func (l *stepLogs) logPath(key string) string { return filepath.Join(l.dir, digestOf(key)) }

func digestOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// stepLogName matches the files that saveLog makes. The worker must not remove any others.
var stepLogName = lazyregexp.New(`^[0-9a-f]{64}(\.new)?$`)

// pruneOldest removes the least recently used logs until nine tenths of the limit are left, and
// updates the total size.
func (l *stepLogs) pruneOldest() error {
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		return fmt.Errorf("prune step logs: %w", err)
	}
	var files []fs.FileInfo
	l.size = 0
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && stepLogName.MatchString(e.Name()) {
			files = append(files, info)
			l.size += info.Size() + stepLogOverhead
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int {
		return cmp.Or(a.ModTime().Compare(b.ModTime()), cmp.Compare(a.Name(), b.Name()))
	})
	for _, f := range files {
		if l.size <= l.limit*9/10 {
			return nil
		}
		if err := os.Remove(filepath.Join(l.dir, f.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("prune step logs: %w", err)
		}
		l.size -= f.Size() + stepLogOverhead
	}
	return nil
}
