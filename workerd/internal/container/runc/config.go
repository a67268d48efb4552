//go:build linux

package runc

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/supervise"
)

// allowedCapabilities returns root's capabilities in the container, which are Docker's defaults. On
// the host's network it leaves out the two that would let a job read the host's traffic or pose as
// its services.
func (inst *instance) allowedCapabilities() []string {
	all := []string{
		"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FSETID", "CAP_FOWNER", "CAP_MKNOD", "CAP_SETGID", "CAP_SETUID",
		"CAP_SETFCAP", "CAP_SETPCAP", "CAP_SYS_CHROOT", "CAP_KILL", "CAP_AUDIT_WRITE",
	}
	if !inst.usesHostNetwork() {
		all = append(all, "CAP_NET_BIND_SERVICE", "CAP_NET_RAW")
	}
	return all
}

const pingGroups = "net.ipv4.ping_group_range"

// networkSysctls returns the settings with which every user may bind any port and ping, as in Docker.
// They are for a container's own network.
func networkSysctls() map[string]string {
	settings := map[string]string{"net.ipv4.ip_unprivileged_port_start": "0"}
	if groups, err := os.ReadFile("/proc/self/gid_map"); err != nil || strings.Contains(string(groups), "4294967295") {
		settings[pingGroups] = "0 2147483647" // this range would be invalid if the worker ran in a user namespace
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

// prepareConfig returns runc's configuration of the container, and makes the mounts that it names.
func (inst *instance) prepareConfig() ([]byte, error) {
	linux := &specs.Linux{
		Namespaces:    inst.namespaceConfig(),
		CgroupsPath:   inst.group,
		Resources:     inst.resourceConfig(),
		MaskedPaths:   maskedPaths,
		ReadonlyPaths: readonlyPaths,
	}
	if inst.makesNetwork() && !inst.gvisor {
		linux.Sysctl = networkSysctls()
	}
	config := &specs.Spec{
		Version:  "1.0.2",
		Hostname: container.Hostname,
		Root:     &specs.Root{Path: inst.root},
		Process:  inst.processConfig(),
		Mounts:   inst.mountConfig(),
		Linux:    linux,
	}
	config.Process.Env = inst.addSecretEnv(inst.Env)
	addTerminal(config.Process, inst.Streams)
	var err error
	if linux.Seccomp, err = inst.cfg.seccompConfig(config); err != nil {
		return nil, err
	}
	if inst.cfg.UserNamespace {
		if err := inst.addUserNamespace(config); err != nil {
			return nil, err
		}
	}
	return json.Marshal(config)
}

// processConfig describes the container's first process, without its variables. Its guests get the same rights.
func (inst *instance) processConfig() *specs.Process {
	capabilities := inst.allowedCapabilities()
	return &specs.Process{
		User:         specs.User{UID: uint32(inst.User.UID), GID: uint32(inst.User.GID), AdditionalGids: inst.listGroups()},
		Args:         inst.processArgs(),
		Cwd:          inst.Dir,
		Capabilities: &specs.LinuxCapabilities{Bounding: capabilities, Effective: capabilities, Permitted: capabilities},
		OOMScoreAdj:  &inst.oomScore,
		Rlimits:      []specs.POSIXRlimit{openFilesLimit()}, // package supervise sets the limit on core dumps
	}
}

// runtimeView returns what the container inherits from the runtime's process. That includes the
// personality, which runc before 1.2 ignores in its configuration.
func (inst *instance) runtimeView() supervise.View {
	return supervise.View{Network: inst.inheritedNetwork(), Is32Bit: inst.Platform.Is32Bit()}
}

// usesHostNetwork reports whether the container is on the machine's network.
func (inst *instance) usesHostNetwork() bool {
	return inst.Join == nil && inst.Network == spec.HostNetwork
}

// makesNetwork reports whether runc makes a network namespace for the container.
func (inst *instance) makesNetwork() bool {
	return inst.Join == nil && inst.Network != spec.HostNetwork
}

// openFilesLimit limits open files to the number that programs expect, or to this process's own limit if
// that is lower.
func openFilesLimit() specs.POSIXRlimit {
	ours := unix.Rlimit{Max: 1024}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &ours) // on failure, keep the default
	return specs.POSIXRlimit{Type: "RLIMIT_NOFILE", Hard: min(ours.Max, 65536), Soft: min(ours.Max, 1024)}
}

func (inst *instance) namespaceConfig() []specs.LinuxNamespace {
	all := []specs.LinuxNamespace{
		{Type: specs.PIDNamespace},
		{Type: specs.IPCNamespace},
		{Type: specs.UTSNamespace},
		{Type: specs.MountNamespace},
		{Type: specs.CgroupNamespace},
	}
	if inst.Join != nil && inst.inheritedNetwork() == "" {
		all = append(all, specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: inst.Join.Path})
	} else if inst.makesNetwork() {
		all = append(all, specs.LinuxNamespace{Type: specs.NetworkNamespace})
	}
	return all
}

func mountEntry(kind, source, target string, options ...string) specs.Mount {
	return specs.Mount{Type: kind, Source: source, Destination: target, Options: options}
}

func (inst *instance) mountConfig() []specs.Mount {
	all := []specs.Mount{
		mountEntry("proc", "proc", "/proc", "nosuid", "noexec", "nodev"),
		mountEntry("tmpfs", "tmpfs", "/dev", "nosuid", "strictatime", "mode=755", "size=65536k"),
		mountEntry("devpts", "devpts", "/dev/pts", "nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"),
		mountEntry("sysfs", "sysfs", "/sys", "nosuid", "noexec", "nodev", "ro"),
		mountEntry("cgroup", "cgroup", "/sys/fs/cgroup", "ro", "nosuid", "noexec", "nodev"),
		mountEntry("tmpfs", "shm", "/dev/shm", "nosuid", "noexec", "nodev",
			"mode=1777", "size="+strconv.FormatInt(cmp.Or(inst.ShmBytes, defaultShm), 10)),
		mountEntry("mqueue", "mqueue", "/dev/mqueue", "nosuid", "noexec", "nodev"),
	}
	all = append(all, inst.files...)
	for _, b := range inst.Binds {
		options := []string{"bind", "rw", "nodev"}
		if b.IsOperators {
			options = []string{"bind", "ro", "rprivate", "nodev"}
		}
		if !b.Setuid {
			options = append(options, "nosuid")
		}
		all = append(all, mountEntry("bind", b.Source, b.Target, options...))
	}
	for i, s := range inst.Secrets {
		all = append(all, mountEntry("bind", filepath.Join(inst.secrets, strconv.Itoa(i)),
			s.Target, "bind", "ro", "rprivate", "nosuid", "nodev", "noexec"))
	}
	return all
}

func (inst *instance) resourceConfig() *specs.LinuxResources {
	r := &specs.LinuxResources{Pids: &specs.LinuxPids{Limit: new(int64(inst.Limits.PIDs))}}
	if inst.Limits.Memory > 0 {
		r.Memory = &specs.LinuxMemory{Limit: new(inst.Limits.Memory)}
		if inst.limitSwap {
			r.Memory.Swap = r.Memory.Limit // runc's Swap limits memory plus swap, so this allows no swap
		}
	}
	if inst.Limits.CPUs > 0 {
		const period = 100_000 // microseconds
		r.CPU = &specs.LinuxCPU{Period: new(uint64(period)), Quota: new(int64(inst.Limits.CPUs * period))}
	}
	return r
}

// canLimitSwap reports whether the kernel can limit memory and swap together. If it cannot, runc
// before 1.2 fails when given a swap limit. With cgroup version 2, only an existing group shows
// this, so canLimitSwap creates group for a moment.
func canLimitSwap(f cgroup.Files, group string) bool {
	const root = "/sys/fs/cgroup"
	file := filepath.Join(root, "memory/memory.memsw.limit_in_bytes")
	if _, err := f.ReadFile(root + "/cgroup.controllers"); err == nil {
		file = filepath.Join(root, group, "memory.swap.max")
		groups := cgroup.In(f)
		if err := groups.Limit(group, cgroup.Limits{Memory: 1 << 30}); err != nil {
			return true // runc will report the problem with a better message
		}
		defer func() { _ = groups.Remove(group) }() // an empty group does no harm
	}
	_, err := f.ReadFile(file)
	return err == nil
}
