//go:build linux

package runc

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/proto/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container/cgroup"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

type (
	object map[string]any
	array  []any
)

// allowedCapabilities returns root's capabilities in the container. They are Docker's, but on the machine's
// network without the two that would let a job read its traffic or pose as its services.
func (k *container) allowedCapabilities() []string {
	all := []string{
		"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FSETID", "CAP_FOWNER", "CAP_MKNOD", "CAP_SETGID", "CAP_SETUID",
		"CAP_SETFCAP", "CAP_SETPCAP", "CAP_SYS_CHROOT", "CAP_KILL", "CAP_AUDIT_WRITE",
	}
	if k.Network != spec.HostNetwork {
		all = append(all, "CAP_NET_BIND_SERVICE", "CAP_NET_RAW")
	}
	return all
}

// networkSysctls returns the settings with which every user may bind any port and ping, as in Docker.
// They are for a container's own network.
func networkSysctls() object {
	settings := object{"net.ipv4.ip_unprivileged_port_start": "0"}
	if groups, err := os.ReadFile("/proc/self/gid_map"); err != nil || strings.Contains(string(groups), "4294967295") {
		settings["net.ipv4.ping_group_range"] = "0 2147483647" // invalid in a user namespace
	}
	for name := range settings {
		if _, err := os.Stat("/proc/sys/" + strings.ReplaceAll(name, ".", "/")); err != nil {
			delete(settings, name)
		}
	}
	return settings
}

// defaultShm is the size of /dev/shm unless the command sets it, as in Docker.
const defaultShm = 64 << 20

var maskedPaths = []string{
	"/proc/acpi", "/proc/asound", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list",
	"/proc/timer_stats", "/proc/sched_debug", "/sys/firmware", "/proc/scsi",
}

var readonlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}

// marshalConfig returns runc's configuration of the container.
func (k *container) marshalConfig() ([]byte, error) {
	linux := object{
		"namespaces":    k.namespaceConfig(),
		"cgroupsPath":   k.group,
		"resources":     k.resourceConfig(),
		"maskedPaths":   maskedPaths,
		"readonlyPaths": readonlyPaths,
	}
	if k.cfg.FastSync {
		linux["seccomp"] = noSyncFilter()
	}
	if k.Network != spec.HostNetwork {
		linux["sysctl"] = networkSysctls()
	}
	capabilities := k.allowedCapabilities()
	return json.Marshal(object{
		"ociVersion": "1.0.2",
		"hostname":   obuilder.Hostname,
		"root":       object{"path": k.root},
		"process": object{
			"user": object{"uid": k.User.UID, "gid": k.User.GID},
			"args": k.processArgs(),
			"env":  k.Env,
			"cwd":  k.Dir,
			"capabilities": object{
				"bounding": capabilities, "effective": capabilities, "permitted": capabilities,
			},
			"rlimits": array{openFilesLimit()}, // core dumps: see package supervise
		},
		"mounts": k.mountConfig(),
		"linux":  linux,
	})
}

// openFilesLimit limits open files to the number that programs expect, or to this process's own limit if
// that is lower.
func openFilesLimit() object {
	ours := unix.Rlimit{Max: 1024}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &ours) // on failure, keep the default
	return object{"type": "RLIMIT_NOFILE", "hard": min(ours.Max, 65536), "soft": min(ours.Max, 1024)}
}

func (k *container) namespaceConfig() array {
	all := array{}
	for _, kind := range []string{"pid", "ipc", "uts", "mount", "cgroup", "network"} {
		if kind != "network" || k.Network != spec.HostNetwork {
			all = append(all, object{"type": kind})
		}
	}
	return all
}

func mountEntry(kind, source, target string, options ...string) object {
	return object{"type": kind, "source": source, "destination": target, "options": options}
}

func (k *container) mountConfig() array {
	all := array{
		mountEntry("proc", "proc", "/proc", "nosuid", "noexec", "nodev"),
		mountEntry("tmpfs", "tmpfs", "/dev", "nosuid", "strictatime", "mode=755", "size=65536k"),
		mountEntry("devpts", "devpts", "/dev/pts", "nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"),
		mountEntry("sysfs", "sysfs", "/sys", "nosuid", "noexec", "nodev", "ro"),
		mountEntry("cgroup", "cgroup", "/sys/fs/cgroup", "ro", "nosuid", "noexec", "nodev"),
		mountEntry("tmpfs", "shm", "/dev/shm", "nosuid", "noexec", "nodev", "mode=1777", "size="+strconv.FormatInt(cmp.Or(k.ShmBytes, defaultShm), 10)),
		mountEntry("mqueue", "mqueue", "/dev/mqueue", "nosuid", "noexec", "nodev"),
	}
	all = append(all, k.files...)
	for _, b := range k.Binds {
		options := []string{"bind", "rw", "nodev"}
		if !b.Setuid {
			options = append(options, "nosuid")
		}
		all = append(all, mountEntry("bind", b.Source, b.Target, options...))
	}
	for i, s := range k.Secrets {
		all = append(all, mountEntry("bind", filepath.Join(k.secrets, strconv.Itoa(i)), s.Target, "bind", "ro", "rprivate", "nosuid", "nodev", "noexec"))
	}
	return all
}

func (k *container) resourceConfig() object {
	r := object{"pids": object{"limit": k.Limits.PIDs}}
	if k.Limits.Memory > 0 {
		m := object{"limit": k.Limits.Memory}
		if k.limitSwap {
			m["swap"] = k.Limits.Memory // of memory and swap together
		}
		r["memory"] = m
	}
	if k.Limits.CPUs > 0 {
		const period = 100_000 // microseconds
		r["cpu"] = object{"period": period, "quota": int64(k.Limits.CPUs * period)}
	}
	return r
}

// canLimitSwap reports whether the kernel can limit memory and swap together. If it cannot, runc before 1.2
// fails. With cgroup version 2, this can only be seen in an existing group.
func canLimitSwap(f cgroup.Files, group string) bool {
	const root = "/sys/fs/cgroup"
	file := filepath.Join(root, "memory/memory.memsw.limit_in_bytes")
	if _, err := f.ReadFile(root + "/cgroup.controllers"); err == nil {
		file = filepath.Join(root, group, "memory.swap.max")
		groups := cgroup.In(f)
		if err := groups.Limit(group, cgroup.Limits{Memory: 1 << 30}); err != nil {
			return true // runc reports the problem better
		}
		defer func() { _ = groups.Remove(group) }() // an empty group does no harm
	}
	_, err := f.ReadFile(file)
	return err == nil
}

// architectures lists the further architectures whose programs a machine can run. The seccomp
// filter kills programs of architectures that it does not name.
var architectures = map[string][]string{
	"amd64": {"SCMP_ARCH_X86", "SCMP_ARCH_X32"},
	"arm64": {"SCMP_ARCH_ARM"},
	"s390x": {"SCMP_ARCH_S390"},
}

// noSyncFilter makes calls such as fsync succeed at once. A crash of the machine discards the build
// anyway.
func noSyncFilter() object {
	return object{
		"defaultAction": "SCMP_ACT_ALLOW",
		"architectures": architectures[runtime.GOARCH],
		"syscalls": array{object{
			"names":  []string{"fsync", "fdatasync", "msync", "sync", "syncfs", "sync_file_range"},
			"action": "SCMP_ACT_ERRNO", "errnoRet": 0,
		}},
	}
}
