package supervise

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

const (
	executable   = "/proc/self/exe" // valid even after an upgrade has replaced the file
	receiveFlags = unix.MSG_CMSG_CLOEXEC
)

// ModeVariable, set to "portable", makes New choose ProcessGroup, so that Linux can test what macOS
// and OpenBSD run.
const ModeVariable = "TEST_WEIR_SUPERVISOR"

// listModes returns the modes to try, the best first.
func listModes() []Mode {
	switch {
	case os.Getenv(ModeVariable) == "portable":
		return []Mode{ProcessGroup}
	case os.Geteuid() == 0:
		return []Mode{Namespace, Subreaper}
	}
	return []Mode{UserNamespace, Subreaper}
}

// processAttributes returns the attributes of the supervisor process. Pdeathsig tells it of our
// death in addition to the closed control socket.
func (m Mode) processAttributes() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	switch m {
	case Subreaper, Runtime, ProcessGroup:
		attr.Pdeathsig = syscall.SIGTERM // the supervisor has to kill the command's processes before it ends
	case Namespace:
		attr.Cloneflags = unix.CLONE_NEWPID | unix.CLONE_NEWNS
	case UserNamespace:
		attr.Cloneflags = unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNS
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: os.Getegid(), Size: 1}}
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN} // for mounting; the command gets no capabilities
	}
	return attr
}

func killWithParent(attr *syscall.SysProcAttr) *syscall.SysProcAttr {
	attr.Pdeathsig = syscall.SIGKILL
	return attr
}

func newSocketPair() ([2]int, error) {
	return unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
}

// forkInCgroup starts the command, in its cgroup and with its OOM score.
func (o startOrder) forkInCgroup(path string, attr *syscall.ProcAttr) (pid int, err error) {
	if o.OOMScore != nil {
		defer oomscore.Lend(o.OOMScore.Value)()
	}
	fork := func() (int, error) { return syscall.ForkExec(path, o.Argv, attr) }
	if o.Group == "" {
		return fork()
	}
	return cgroup.Here().Start(o.Group, attr.Sys, fork)
}

// hasACL reports whether a file has an access control list, which may allow more than its
// mode.
func hasACL(path string) bool {
	size, err := unix.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil && size > 0
}

// hasChildrenFiles reports whether the kernel lists each thread's children.
var hasChildrenFiles = sync.OnceValue(func() bool {
	_, err := os.Stat("/proc/thread-self/children")
	return err == nil
})

// listChildren lists the children of all threads of a process. It avoids filepath.Glob, which would read each
// thread's whole directory for every sample of a job's memory.
func listChildren(pid int) []int {
	if !hasChildrenFiles() {
		return scanChildren(pid)
	}
	// on error, the process is gone and has no children
	threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task")
	var found []int
	for _, thread := range threads {
		text := readProcessFile(pid, "task/"+thread.Name()+"/children")
		for field := range strings.FieldsSeq(text) {
			if child, err := strconv.Atoi(field); err == nil {
				found = append(found, child)
			}
		}
	}
	return found
}

// scanChildren finds a process's children by scanning all of /proc. It is for kernels without
// CONFIG_PROC_CHILDREN.
func scanChildren(pid int) []int {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	var found []int
	for _, dir := range dirs {
		stat, err := os.ReadFile(dir + "/stat")
		if err != nil {
			continue
		}
		// "PID (NAME) STATE PPID": the name may hold anything, also ")".
		rest := string(stat[strings.LastIndexByte(string(stat), ')')+1:])
		if fields := strings.Fields(rest); len(fields) > 1 && fields[1] == strconv.Itoa(pid) {
			child, _ := strconv.Atoi(filepath.Base(dir))
			found = append(found, child)
		}
	}
	return found
}

func listProcesses() (pids []int) {
	entries, _ := os.ReadDir("/proc") // after an error, use the entries read so far
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// isZombie reports whether a process has ended and only waits to be reaped. In a container, init
// may never reap it.
func isZombie(pid int) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	return bytes.Contains(status, []byte("\nState:\tZ")) && bytes.Contains(status, []byte("\nThreads:\t1\n"))
}

// takesSignal reports whether a process runs, and does not ignore a signal.
func takesSignal(pid int, signal syscall.Signal) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	_, rest, _ := bytes.Cut(status, []byte("\nSigIgn:\t"))
	mask, _, _ := bytes.Cut(rest, []byte("\n"))
	ignored, err := strconv.ParseUint(string(mask), 16, 64)
	return err == nil && ignored&(1<<(signal-1)) == 0 && !isZombie(pid)
}
