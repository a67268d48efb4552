package scheduler

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/sys/osfile"
)

const (
	spaceCheckInterval = 10 * time.Second
	minFreeSpace       = 5 << 30 // warn below this, or below a twentieth of the disk if that is less
	minFreeLogSpace    = 1 << 20 // below this, the disk of the build logs counts as full
)

// diskMonitor watches the free space on the data directory's disk. When the disk is full, the node
// can no longer take part in commits.
type diskMonitor struct {
	dir       string
	log       hclog.Logger
	onLogRoom func() // called when the disk of the build logs is no longer full
	now       atomic.Pointer[usage]
}

type usage struct {
	free, size    int64
	isLogDiskFull bool // the build logs may have a disk of their own
}

// lastUsage returns zeros if the disk has not been read yet.
func (m *diskMonitor) lastUsage() usage {
	if u := m.now.Load(); u != nil {
		return *u
	}
	return usage{}
}

// lowSpaceWarning returns a text if the disk is nearly full, otherwise "".
func (m *diskMonitor) lowSpaceWarning() string {
	u := m.lastUsage()
	if u.size == 0 || u.free >= min(minFreeSpace, u.size/20) {
		return ""
	}
	return fmt.Sprintf("the disk of %s has only %v left: make room, or give all nodes a smaller --log-budget or --files-budget",
		m.dir, bytesize.Size(u.free&^(1<<20-1)))
}

// fullLogDiskWarning returns a text if the disk of the build logs is full, otherwise "".
func (m *diskMonitor) fullLogDiskWarning() string {
	if !m.lastUsage().isLogDiskFull {
		return ""
	}
	return fmt.Sprintf("the disk of %s is full, so the node cannot store build logs: make room", filepath.Join(m.dir, logsDir))
}

// measureUsage reads the disk's usage, and logs the warning when it is new.
func (m *diskMonitor) measureUsage() {
	disk, err := osfile.StatDisk(m.dir)
	if err != nil {
		return // the node's own writes report what is wrong with the disk
	}
	was := m.lowSpaceWarning()
	wasLogDiskFull := m.lastUsage().isLogDiskFull
	logDisk, err := osfile.StatDisk(filepath.Join(m.dir, logsDir))
	m.now.Store(&usage{free: disk.Free, size: disk.Size, isLogDiskFull: err == nil && logDisk.Size > 0 && logDisk.Free < minFreeLogSpace})
	if wasLogDiskFull && err == nil && !m.lastUsage().isLogDiskFull {
		m.onLogRoom()
	}
	if now := m.lowSpaceWarning(); was == "" && now != "" {
		m.log.Warn(now)
	}
}

// run reads the disk's usage until ctx ends.
func (m *diskMonitor) run(ctx context.Context) error {
	tick := time.Tick(spaceCheckInterval)
	for {
		m.measureUsage()
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
	}
}
