package scheduler

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/fsutil"
)

const (
	spaceEvery = 10 * time.Second
	spaceLeast = 5 << 30 // or a twentieth of the disk, if that is less
)

// space watches how much room the disk of the data directory has. Without any, the node stops
// taking part in commits.
type space struct {
	dir string
	log hclog.Logger
	now atomic.Pointer[usage]
}

type usage struct{ free, size int64 }

// get returns zeros if the disk has not been read yet.
func (s *space) get() usage {
	if u := s.now.Load(); u != nil {
		return *u
	}
	return usage{}
}

// warning returns a text if the disk is nearly full, otherwise "".
func (s *space) warning() string {
	u := s.get()
	if u.size == 0 || u.free >= min(spaceLeast, u.size/20) {
		return ""
	}
	return fmt.Sprintf("the disk of %s has only %v left: make room, or restart the node with a smaller --log-budget", s.dir, bytesize.Size(u.free&^(1<<20-1)))
}

// look reads the disk's usage, and logs the warning when it is new.
func (s *space) look() {
	disk, err := fsutil.StatDisk(s.dir)
	if err != nil {
		return // the node's own writes report what is wrong with the disk
	}
	was := s.warning()
	s.now.Store(&usage{free: disk.Free, size: disk.Size})
	if now := s.warning(); was == "" && now != "" {
		s.log.Warn(now)
	}
}

// run reads the disk's usage until ctx ends.
func (s *space) run(ctx context.Context) error {
	ticker := time.NewTicker(spaceEvery)
	defer ticker.Stop()
	for {
		s.look()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}
