//go:build linux

package bridge

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/workerd"
)

// CheckDisk returns an error if the state directory's disk is so full that the workers take no jobs.
func (b *Bridge) CheckDisk() error {
	dir := b.StateDir
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) { // the first worker creates the directory
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if why := workerd.DescribeDiskShortage(dir); why != "" {
		return errors.New("the gateway takes no jobs for workers: " + why)
	}
	return nil
}

// DisconnectDelivered is like DisconnectIdle, but keeps the workers whose results or logs are still on
// this gateway's disk.
func (b *Bridge) DisconnectDelivered(why error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.workers {
		if w := q.daemon.Load(); w != nil && w.IsIdle() {
			q.conn.Break(why)
		}
	}
}
