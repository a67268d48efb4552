//go:build linux

package runc

import (
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// architectures lists, by the worker's architecture, all those whose programs its machine may run.
// A seccomp filter kills programs of architectures that it does not name. runc adds only its own,
// which need not be the worker's: a 64-bit kernel can have a 32-bit system.
var architectures = map[string][]specs.Arch{
	"386":   {specs.ArchX86_64, specs.ArchX86, specs.ArchX32},
	"amd64": {specs.ArchX86_64, specs.ArchX86, specs.ArchX32},
	"arm":   {specs.ArchAARCH64, specs.ArchARM},
	"arm64": {specs.ArchAARCH64, specs.ArchARM},
	"s390x": {specs.ArchS390X, specs.ArchS390},
}

// syncCalls succeed at once with Config.FastSync. A crash of the machine discards the build anyway.
var syncCalls = []string{"fsync", "fdatasync", "msync", "sync", "syncfs", "sync_file_range"}

// nestingCalls are the system calls that bubblewrap needs beyond Docker's profile. Even with them,
// the kernel refuses to mount anything outside a user namespace that the command has made.
var nestingCalls = []string{"clone", "unshare", "mount", "umount2", "pivot_root"}

// seccompConfig returns the container's filter of system calls, or nil if it needs none. The rest
// of config must already be filled in.
func (c Config) seccompConfig(config *specs.Spec) (filter *specs.LinuxSeccomp, err error) {
	switch {
	case c.Seccomp:
		if filter, err = seccomp.GetDefaultProfile(config); err != nil {
			return nil, fmt.Errorf("make the seccomp profile: %w", err)
		}
		if all, ok := architectures[runtime.GOARCH]; ok {
			filter.Architectures = all
		}
		if runtime.GOARCH == "386" { // Every amd64 program needs this call, which the profile allows only on amd64.
			replaceRules(filter, specs.LinuxSyscall{Names: []string{"arch_prctl"}, Action: specs.ActAllow})
		}
		if !c.ForbidNesting {
			replaceRules(filter, specs.LinuxSyscall{Names: nestingCalls, Action: specs.ActAllow})
		}
	case c.FastSync:
		filter = &specs.LinuxSeccomp{DefaultAction: specs.ActAllow, Architectures: architectures[runtime.GOARCH]}
	}
	if c.FastSync {
		replaceRules(filter, specs.LinuxSyscall{Names: syncCalls, Action: specs.ActErrno, ErrnoRet: new(uint(0))})
	}
	return filter, nil
}

// replaceRules makes a rule the only one for its calls. A second rule for a call would be ignored.
func replaceRules(filter *specs.LinuxSeccomp, rule specs.LinuxSyscall) {
	var rules []specs.LinuxSyscall
	for _, r := range filter.Syscalls {
		r.Names = slices.DeleteFunc(slices.Clone(r.Names), func(name string) bool { return slices.Contains(rule.Names, name) })
		if len(r.Names) > 0 {
			rules = append(rules, r)
		}
	}
	filter.Syscalls = append(rules, rule)
}

// ProbeSeccomp returns an error if the kernel cannot filter system calls.
func ProbeSeccomp() error {
	// Pass a null filter. A kernel that supports filters answers with EFAULT.
	if err := unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, 0, 0, 0); !errors.Is(err, unix.EFAULT) {
		return fmt.Errorf("this kernel has no seccomp filters: %w", err)
	}
	return nil
}
