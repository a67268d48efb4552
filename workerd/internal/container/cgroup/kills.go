//go:build linux

package cgroup

import "github.com/weirbuild/weir/proto/pb"

// WatchKills watches the new group of a command, which has a memory limit unless that is 0. Call stop exactly once,
// before the group is removed. It says why the kernel has killed a process in the group, if it has.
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
