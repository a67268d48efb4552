//go:build linux

package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Groups are the control groups of a machine. A group is named by its path from the root.
type Groups interface {
	// Home returns the group below which this process should make its own groups; "" is the root.
	Home() (string, error)
	// Limit creates a group if necessary, and sets its limits.
	Limit(group string, l Limits) error
	// Kills returns how often the kernel has killed a process in a group for lack of memory, whether at the
	// group's limit or because the machine had run out.
	Kills(group string) (int64, error)
	// WatchLimit watches whether a group runs out of memory at its own limit. The group need not
	// exist yet, but must be removed afterwards. Call stop exactly once; it reports whether the
	// group ran out.
	WatchLimit(group string) (stop func() (wasExhausted bool))
	// OwnMemoryGroup returns the group to which this process's memory is charged.
	OwnMemoryGroup() (string, error)
	// UsedMemory returns the bytes that a group's processes use, without the page cache, and counts their page faults.
	UsedMemory(group string) (bytes, faults int64, err error)
	// Processes returns the processes of a group, without those of its subgroups.
	Processes(group string) ([]int, error)
	// Start calls fork, which starts a process with attr, so that the process begins in a group. An
	// error that does not come from fork wraps no other error. The calling process should end
	// afterwards, because it may be in the group itself.
	Start(group string, attr *syscall.SysProcAttr, fork func() (pid int, err error)) (int, error)
	// Remove removes a group whose processes have ended.
	Remove(group string) error
	// Sweep removes all groups whose paths begin with prefix.
	Sweep(prefix string) error
}

// Files gives access to cgroup files: this machine's, or recorded copies in tests.
type Files interface {
	ReadFile(path string) ([]byte, error)
	WriteFile(path string, text []byte) error
	MkdirAll(path string) error
	// Delegated reports whether systemd has delegated a directory's group to its service.
	Delegated(dir string) bool
}

const root = "/sys/fs/cgroup"

// controllers are the controllers that limits need.
var controllers = []string{"cpu", "memory", "pids"}

// Machine returns the files of this machine.
var Machine Files = machine{}

// Here returns this machine's groups.
func Here() Groups { return In(Machine) }

// In returns the control groups that f describes, of version 1 or 2.
func In(f Files) Groups {
	if _, err := f.ReadFile(root + "/cgroup.controllers"); err == nil {
		return version2{f}
	}
	return version1{f}
}

type machine struct{}

// ReadFile is called several times a second for each running command. os.ReadFile would cost twice as much, since
// it registers the file with the poller and reads it in small parts.
func (machine) ReadFile(path string) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	var text []byte
	var buffer [4096]byte
	for {
		switch n, err := unix.Read(fd, buffer[:]); {
		case err == unix.EINTR:
		case err != nil:
			return nil, &fs.PathError{Op: "read", Path: path, Err: err}
		case n == 0:
			return text, nil
		default:
			text = append(text, buffer[:n]...)
		}
	}
}

func (machine) MkdirAll(path string) error { return os.MkdirAll(path, 0o755) }

func (machine) WriteFile(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // no O_CREATE: only the kernel creates these files
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

func (machine) Delegated(dir string) bool {
	value := make([]byte, 1)
	_, err := unix.Getxattr(dir, "trusted.delegate", value)
	return err == nil && value[0] == '1'
}

// removeGroupDir removes the directory of a group.
func removeGroupDir(dir string) error {
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove cgroup: %w", err)
	}
	return nil
}

// removeGroupDirs removes the directories whose paths begin with prefix.
func removeGroupDirs(prefix string) (err error) {
	all, _ := filepath.Glob(prefix + "*") // the prefix has no wildcards, so Glob cannot fail
	for _, dir := range all {
		err = errors.Join(err, removeGroupDir(dir))
	}
	return err
}

// period is the period of the CPU quota, in microseconds.
const period = 100_000

// formatLimit formats a limit for the kernel. For 0, which means no limit, it returns none.
func formatLimit(n int64, none string) string {
	if n == 0 {
		return none
	}
	return strconv.FormatInt(n, 10)
}

// setting is a file of a group, and its new content.
type setting struct {
	file, value string
	limits      bool // it sets a limit, so a missing controller is an error
}

// writeSettings writes settings. A missing controller is an error only for a setting that sets a limit.
func writeSettings(f Files, settings []setting) error {
	for _, s := range settings {
		err := f.WriteFile(s.file, []byte(s.value))
		if errors.Is(err, fs.ErrNotExist) && !s.limits {
			continue
		}
		if err != nil {
			return fmt.Errorf("limit processes: %w: is this cgroup controller enabled? run weir worker check", err)
		}
	}
	return nil
}

// readCounter returns the value of a line "key value" in a file, or the sum for several keys.
func readCounter(f Files, file string, keys ...string) (sum int64, err error) {
	text, err := f.ReadFile(file)
	if err != nil {
		return 0, fmt.Errorf("read the counters of a cgroup: %w", err)
	}
	return sumCounters(file, string(text), keys...)
}

// readMemoryStat returns the sum of some counters in a group's memory.stat, and its page faults.
func readMemoryStat(f Files, file, faultsKey string, keys ...string) (bytes, faults int64, err error) {
	text, err := f.ReadFile(file)
	if err != nil {
		return 0, 0, fmt.Errorf("read the counters of a cgroup: %w", err)
	}
	counters := string(text)
	faults, _ = sumCounters(file, counters, faultsKey) // 0 if the kernel does not count them
	bytes, err = sumCounters(file, counters, keys...)
	return bytes, faults, err
}

func sumCounters(file, text string, keys ...string) (sum int64, err error) {
	for _, key := range keys {
		rest, isFirst := strings.CutPrefix(text, key+" ")
		if !isFirst {
			_, rest, _ = strings.Cut(text, "\n"+key+" ")
		}
		value, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("read the counters of a cgroup: %s has no %s", file, key)
		}
		sum += n
	}
	return sum, nil
}

// readPIDs returns the process ids in cgroup.procs of the group directory that file names.
func readPIDs(f Files, file string) ([]int, error) {
	text, err := f.ReadFile(filepath.Join(file, "cgroup.procs"))
	if err != nil {
		return nil, fmt.Errorf("list the processes of a cgroup: %w", err)
	}
	var pids []int
	for field := range strings.FieldsSeq(string(text)) {
		if pid, err := strconv.Atoi(field); err == nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}
