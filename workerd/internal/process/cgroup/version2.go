//go:build linux

package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// version2 implements Groups for cgroup v2, which has one tree of groups.
type version2 struct{ Files }

func (v version2) filePath(group, name string) string { return filepath.Join(root, group, name) }

// self names the subgroup of Home that holds the worker's own processes. They must move there
// because the kernel lets only groups without processes pass controllers to their subgroups.
const self = "worker"

// Home returns the group that systemd has delegated to our service (Delegate=yes), or a container's
// own group. It first moves our processes into a subgroup. Groups anywhere else would lose their
// controllers when systemd no longer needs those controllers itself.
func (v version2) Home() (string, error) {
	own, err := v.ownGroup()
	if err != nil {
		return "", err
	}
	if parent, ok := strings.CutSuffix(own, "/"+self); ok && v.isDelegated(parent) {
		return parent, nil // our processes have already been moved
	}
	if !v.isDelegated(own) {
		return "", nil
	}
	if err := v.MkdirAll(v.filePath(own, self)); err != nil {
		return "", fmt.Errorf("make cgroup: %w", err)
	}
	for range 100 { // Repeat, because new processes may appear while we move the others.
		pids, err := v.Processes(own)
		if err != nil || len(pids) == 0 {
			return own, err
		}
		for _, pid := range pids {
			err := v.WriteFile(v.filePath(own, self+"/cgroup.procs"), fmt.Appendf(nil, "%d", pid))
			if err != nil && !errors.Is(err, unix.ESRCH) {
				return "", fmt.Errorf("move our processes within the service's cgroup: %w", err)
			}
		}
	}
	return "", fmt.Errorf("move our processes within the service's cgroup: %s keeps getting new ones", own)
}

// isDelegated reports whether we may use a group: systemd has delegated it, or it is the root that a
// container sees.
func (v version2) isDelegated(group string) bool {
	if strings.Trim(group, "/") == "" {
		_, err := v.ReadFile(root + "/cgroup.type")
		return err == nil // the machine's root group has no type
	}
	return v.Delegated(root + group)
}

// ownGroup returns the group of this process.
func (v version2) ownGroup() (string, error) {
	text, err := v.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", fmt.Errorf("find our cgroup: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			return strings.TrimSpace(path), nil
		}
	}
	return "", errors.New("find our cgroup: /proc/self/cgroup does not name it")
}

func (v version2) Limit(group string, l Limits) error {
	dir := root
	for name := range strings.SplitSeq(strings.Trim(group, "/"), "/") {
		for _, controller := range controllers {
			// Enable the controllers one by one, because the kernel accepts all of a write or
			// nothing.
			// If a controller cannot be enabled, setting a limit below fails.
			_ = v.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+controller))
		}
		dir = filepath.Join(dir, name)
		if err := v.MkdirAll(dir); err != nil {
			return fmt.Errorf("make cgroup %s: %w", group, err)
		}
	}
	swap := "max"
	if l.Memory > 0 {
		swap = "0" // otherwise processes above the limit would use swap
	}
	return writeSettings(v, []setting{
		{v.filePath(group, "memory.swap.max"), swap, false}, // some kernels do not have it
		{v.filePath(group, "memory.max"), formatLimit(l.Memory, "max"), l.Memory > 0},
		{v.filePath(group, "pids.max"), formatLimit(l.PIDs, "max"), l.PIDs > 0},
		{v.filePath(group, "cpu.max"), fmt.Sprintf("%s %d", formatLimit(int64(l.CPUs*period), "max"), period), l.CPUs > 0},
	})
}

func (v version2) Start(group string, attr *syscall.SysProcAttr, fork func() (int, error)) (int, error) {
	dir, err := os.Open(v.filePath(group, ""))
	if err != nil {
		return 0, fmt.Errorf("start a process in a cgroup: %v", err)
	}
	defer dir.Close()
	attr.UseCgroupFD = true
	attr.CgroupFD = int(dir.Fd())
	return fork()
}

func (v version2) Remove(group string) error { return removeGroupDir(v.filePath(group, "")) }

func (v version2) Sweep(prefix string) error { return removeGroupDirs(v.filePath(prefix, "")) }

func (v version2) Kills(group string) (int64, error) {
	return readCounter(v, v.filePath(group, "memory.events"), "oom_kill")
}

// WatchLimit compares the group's count of the event "oom" before and after. The event "max" would
// also count page cache that reaches the limit, and "oom_kill" would also count kills that are not
// due to the group's own limit.
func (v version2) WatchLimit(group string) (stop func() bool) {
	before, _ := v.countExhaustions(group) // the group may not exist yet
	return func() bool {
		after, err := v.countExhaustions(group)
		return err != nil || after > before
	}
}

// countExhaustions returns how often the group ran out of memory at its own limit. It prefers
// memory.events.local, because memory.events includes the events of subgroups. Linux before 5.2 has
// only memory.events, but does not include subgroups in it.
func (v version2) countExhaustions(group string) (int64, error) {
	if count, err := readCounter(v, v.filePath(group, "memory.events.local"), "oom"); err == nil {
		return count, nil
	}
	return readCounter(v, v.filePath(group, "memory.events"), "oom")
}

func (v version2) OwnMemoryGroup() (string, error) { return v.ownGroup() }

func (v version2) UsedMemory(group string) (bytes, faults int64, err error) {
	return readMemoryStat(v, v.filePath(group, "memory.stat"), "pgfault", "anon", "shmem")
}

func (v version2) Processes(group string) ([]int, error) { return readPIDs(v, v.filePath(group, "")) }
