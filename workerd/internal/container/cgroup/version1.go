//go:build linux

package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// version1 has a tree of groups for each controller. A group need not be in all trees.
type version1 struct{ Files }

func (v version1) filePath(controller, group, name string) string {
	return filepath.Join(root, controller, group, name)
}

// Home returns the root, because in version 1 groups never lose their controllers.
func (version1) Home() (string, error) { return "", nil }

// swapAllowance is the size of the largest page. A group may have this much swap, so that it reaches its
// memory limit first: Linux 6.18 does not count failures at the limit for memory and swap together.
const swapAllowance = 2 << 20

func (v version1) Limit(group string, l Limits) error {
	for controller, limits := range map[string]bool{"memory": l.Memory > 0, "pids": l.PIDs > 0, "cpu": l.CPUs > 0} {
		if !limits {
			continue
		}
		if err := v.MkdirAll(filepath.Join(root, controller, group)); err != nil {
			return fmt.Errorf("make cgroup %s: %w", group, err)
		}
	}
	withSwap := v.filePath("memory", group, "memory.memsw.limit_in_bytes") // some kernels do not have it
	most := int64(0)
	if l.Memory > 0 {
		most = l.Memory + swapAllowance
	}
	return writeSettings(v, []setting{
		{withSwap, "-1", false}, // it must never be lower than the next one
		{v.filePath("memory", group, "memory.limit_in_bytes"), formatLimit(l.Memory, "-1"), l.Memory > 0},
		{withSwap, formatLimit(most, "-1"), false}, // otherwise processes above the limit would use swap
		{v.filePath("pids", group, "pids.max"), formatLimit(l.PIDs, "max"), l.PIDs > 0},
		{v.filePath("cpu", group, "cpu.cfs_period_us"), strconv.Itoa(period), l.CPUs > 0},
		{v.filePath("cpu", group, "cpu.cfs_quota_us"), formatLimit(int64(l.CPUs*period), "-1"), l.CPUs > 0},
	})
}

// Start moves this thread into the group, starts the child there, and moves the thread back.
func (v version1) Start(group string, _ *syscall.SysProcAttr, fork func() (int, error)) (pid int, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	text, err := v.ReadFile("/proc/thread-self/cgroup")
	if err != nil {
		return 0, fmt.Errorf("start a process in a cgroup: %v", err)
	}
	for line := range strings.Lines(string(text)) { // 5:cpu,cpuacct:/path
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		of := slices.IndexFunc(controllers, func(c string) bool {
			return len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), c)
		})
		if of < 0 {
			continue
		}
		there := v.WriteFile(v.filePath(controllers[of], group, "tasks"), []byte("0"))
		if errors.Is(there, fs.ErrNotExist) {
			continue // the group has no such limit
		}
		if there != nil {
			return 0, fmt.Errorf("start a process in a cgroup: %v", there)
		}
		defer func() {
			back := v.WriteFile(v.filePath(controllers[of], fields[2], "tasks"), []byte("0"))
			if back != nil {
				err = fmt.Errorf("leave a cgroup: %v", back)
			}
		}()
	}
	return fork()
}

func (v version1) Remove(group string) (err error) {
	for _, controller := range controllers {
		err = errors.Join(err, removeGroupDir(v.filePath(controller, group, "")))
	}
	return err
}

func (v version1) Sweep(prefix string) (err error) {
	for _, controller := range controllers {
		err = errors.Join(err, removeGroupDirs(v.filePath(controller, prefix, "")))
	}
	return err
}

func (v version1) Kills(group string) (int64, error) {
	return readCounter(v, v.filePath("memory", group, "memory.oom_control"), "oom_kill")
}

// Shortages counts failures to get memory, because version 1 does not count kills in groups within
// a group.
func (v version1) Shortages(group string) (int64, error) {
	text, err := v.ReadFile(v.filePath("memory", group, "memory.failcnt"))
	if err != nil {
		return 0, fmt.Errorf("read the events of a cgroup: %w", err)
	}
	return strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
}

func (v version1) UsedMemory(group string) (int64, error) {
	return readCounter(v, v.filePath("memory", group, "memory.stat"), "total_rss", "total_shmem")
}

func (v version1) Processes(group string) ([]int, error) {
	return readPIDs(v, filepath.Join(root, "pids", group))
}
