//go:build linux

package cgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// version1 implements Groups for cgroup v1, which has a tree of groups for each controller. A group
// need not be in all trees.
type version1 struct{ Files }

func (v version1) filePath(controller, group, name string) string {
	return filepath.Join(root, controller, group, name)
}

// Home returns the root, because in version 1 groups never lose their controllers.
func (version1) Home() (string, error) { return "", nil }

// swapAllowance is how much swap a group may use: the size of the largest page. It makes the group
// reach its memory limit before its limit for memory plus swap, at which Linux 6.18 does not count
// failures.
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
	maxBytes := int64(0)
	if l.Memory > 0 {
		maxBytes = l.Memory + swapAllowance
	}
	return writeSettings(v, []setting{
		// Lift the limit for memory plus swap first: it must never be lower than the memory limit.
		{withSwap, "-1", false},
		{v.filePath("memory", group, "memory.limit_in_bytes"), formatLimit(l.Memory, "-1"), l.Memory > 0},
		{withSwap, formatLimit(maxBytes, "-1"), false}, // otherwise processes above the limit would use swap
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
	for line := range strings.Lines(string(text)) { // A line looks like 5:cpu,cpuacct:/path.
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

// WatchLimit subscribes to the group's out-of-memory events, because no file counts them:
// memory.failcnt also grows when the page cache reaches the limit. A group also gets the events of
// its ancestors, so the parent's count is subtracted.
func (v version1) WatchLimit(group string) (stop func() bool) {
	_ = v.MkdirAll(v.filePath("memory", group, "")) // the subscription fails if the group does not exist
	outer, outerErr := v.subscribeToFailures(filepath.Dir(filepath.Join("/", group)))
	own, ownErr := v.subscribeToFailures(group)
	return func() bool {
		// Read this count first, because the kernel notifies the parent before the group.
		ownCount := closeSubscription(own)
		outerCount := closeSubscription(outer)
		if ownErr != nil || outerErr != nil {
			// In doubt, blame the group's own limit. It is the likelier cause of a kill, and does
			// not make the build run again.
			return true
		}
		return ownCount > outerCount
	}
}

// subscribeToFailures returns an eventfd that counts how often a group, or one of its ancestors,
// runs out of memory.
func (v version1) subscribeToFailures(group string) (fd int, err error) {
	control, err := unix.Open(v.filePath("memory", group, "memory.oom_control"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(control)
	if fd, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return -1, err
	}
	return fd, v.WriteFile(v.filePath("memory", group, "cgroup.event_control"), fmt.Appendf(nil, "%d %d", fd, control))
}

// closeSubscription closes an eventfd and returns its count. If fd is -1, it returns 0.
func closeSubscription(fd int) uint64 {
	if fd < 0 {
		return 0
	}
	defer unix.Close(fd)
	var count [8]byte
	_, _ = unix.Read(fd, count[:]) // it fails if the count is 0
	return binary.NativeEndian.Uint64(count[:])
}

func (v version1) OwnMemoryGroup() (string, error) {
	text, err := v.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", fmt.Errorf("find our cgroup: %w", err)
	}
	_, rest, found := strings.Cut(string(text), ":memory:")
	if !found {
		return "", errors.New("find our cgroup: /proc/self/cgroup does not name it")
	}
	group, _, _ := strings.Cut(rest, "\n")
	if _, err := v.Kills(group); errors.Is(err, fs.ErrNotExist) {
		return "/", nil // a container without a cgroup namespace has its own group mounted as the root
	}
	return group, nil
}

func (v version1) UsedMemory(group string) (bytes, faults int64, err error) {
	return readMemoryStat(v, v.filePath("memory", group, "memory.stat"), "total_pgfault", "total_rss", "total_shmem")
}

func (v version1) Processes(group string) ([]int, error) {
	return readPIDs(v, filepath.Join(root, "pids", group))
}
