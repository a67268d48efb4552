package signins

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

const (
	signOutSuffix = ".sign-outs"
	signOutFormat = 1
	maxSignOuts   = 5000
)

// signOutRecord is the content of the file of sign-outs.
type signOutRecord struct {
	Format   int              `json:"format"`
	At       map[string]int64 `json:"at_ms"`     // time of each sign-out, by sign-in id
	BeforeMs int64            `json:"before_ms"` // cookies that were sealed earlier count as signed out
}

// signOutList remembers sign-outs for as long as their cookies could be valid.
type signOutList struct {
	files []string // all files are read; saving uses the first writable one

	mu sync.Mutex
	signOutRecord
}

func (l *signOutList) isSignedOut(s SignIn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, found := l.At[s.ID]
	return found || s.SealedMs < l.BeforeMs
}

func (l *signOutList) recordSignOut(id string, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.mergeFiles()
	l.At[id] = now.UnixMilli()
	// Keep a sign-out an hour longer than IdleTimeout, because another process may renew the cookie
	// until it reloads the list.
	maps.DeleteFunc(l.At, func(_ string, at int64) bool { return now.Sub(time.UnixMilli(at)) > IdleTimeout+time.Hour })
	if extra := len(l.At) - maxSignOuts; extra > 0 {
		for _, old := range slices.SortedFunc(maps.Keys(l.At), func(a, b string) int { return cmp.Compare(l.At[a], l.At[b]) })[:extra] {
			l.BeforeMs = max(l.BeforeMs, l.At[old]+1)
			delete(l.At, old)
		}
	}
	return errors.Join(err, l.saveFiles())
}

func (l *signOutList) reloadFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mergeFiles()
}

// mergeFiles adds the sign-outs in the files.
func (l *signOutList) mergeFiles() error {
	for _, file := range l.files {
		data, err := osfile.ReadSmall(file)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			continue
		}
		var stored signOutRecord
		if err == nil {
			err = json.Unmarshal(data, &stored)
		}
		if err == nil && stored.Format != signOutFormat {
			err = fmt.Errorf("it has format %d, not %d", stored.Format, signOutFormat)
		}
		if err != nil {
			return fmt.Errorf("read the sign-outs in %s: %w", file, err)
		}
		maps.Copy(l.At, stored.At)
		l.BeforeMs = max(l.BeforeMs, stored.BeforeMs)
	}
	return nil
}

func (l *signOutList) saveFiles() (first error) {
	data, _ := json.Marshal(l.signOutRecord) // cannot fail: only strings and numbers
	for _, file := range l.files {
		err := writePrivateFile(file, data, 0)
		if err == nil {
			return nil
		}
		first = cmp.Or(first, fmt.Errorf("record sign-outs in %s: %w", file, err))
	}
	return first
}
