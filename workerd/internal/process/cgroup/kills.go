//go:build linux

package cgroup

import "github.com/weirbuild/weir/proto/pb"

// WatchKills watches a command's new group for out-of-memory kills. limit is the group's memory
// limit, or 0 for none. Call stop exactly once, before the group is removed. stop reports whether
// the kernel killed a process, and whether the group's limit or the machine's lack of memory was
// the cause.
func WatchKills(g Groups, group string, limit int64) (stop func() (pb.MemoryKill, error)) {
	wasExhausted := func() bool { return false }
	if limit > 0 {
		wasExhausted = g.WatchLimit(group)
	}
	return func() (pb.MemoryKill, error) {
		isOwnLimit := wasExhausted()
		switch kills, err := g.Kills(group); {
		case err != nil || kills == 0:
			return pb.MemoryKill_MEMORY_KILL_UNSPECIFIED, err
		case isOwnLimit:
			return pb.MemoryKill_MEMORY_KILL_OWN_LIMIT, nil
		}
		return pb.MemoryKill_MEMORY_KILL_MACHINE, nil
	}
}
