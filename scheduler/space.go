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
func (s *diskMonitor) lastUsage() usage {
	if u := s.now.Load(); u != nil {
		return *u
	}
	return usage{}
}

// lowSpaceWarning returns a text if the disk is nearly full, otherwise "".
func (s *diskMonitor) lowSpaceWarning() string {
	u := s.lastUsage()
	if u.size == 0 || u.free >= min(minFreeSpace, u.size/20) {
		return ""
	}
	return fmt.Sprintf("the disk of %s has only %v left: make room, or give all nodes a smaller --log-budget or --files-budget",
		s.dir, bytesize.Size(u.free&^(1<<20-1)))
}

// fullLogDiskWarning returns a text if the disk of the build logs is full, otherwise "".
func (s *diskMonitor) fullLogDiskWarning() string {
	if !s.lastUsage().isLogDiskFull {
		return ""
	}
	return fmt.Sprintf("the disk of %s is full, so the node cannot store build logs: make room", filepath.Join(s.dir, logsDir))
}

// measureUsage reads the disk's usage, and logs the warning when it is new.
func (s *diskMonitor) measureUsage() {
	disk, err := osfile.StatDisk(s.dir)
	if err != nil {
		return // the node's own writes report what is wrong with the disk
	}
	was := s.lowSpaceWarning()
	wasLogDiskFull := s.lastUsage().isLogDiskFull
	logDisk, err := osfile.StatDisk(filepath.Join(s.dir, logsDir))
	s.now.Store(&usage{free: disk.Free, size: disk.Size, isLogDiskFull: err == nil && logDisk.Size > 0 && logDisk.Free < minFreeLogSpace})
	if wasLogDiskFull && err == nil && !s.lastUsage().isLogDiskFull {
		s.onLogRoom()
	}
	if now := s.lowSpaceWarning(); was == "" && now != "" {
		s.log.Warn(now)
	}
}

// run reads the disk's usage until ctx ends.
func (s *diskMonitor) run(ctx context.Context) error {
	tick := time.Tick(spaceCheckInterval)
	for {
		s.measureUsage()
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
	}
}
