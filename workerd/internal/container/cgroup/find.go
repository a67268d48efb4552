//go:build linux

package cgroup

import (
	"errors"
	"slices"
	"strings"
)

// Find returns the machine's cgroup version, the controllers that limits need, and those of them
// that are missing.
func Find(f Files) (version string, needed, missing []string, err error) {
	version = "2"
	text, err := f.ReadFile(root + "/cgroup.controllers")
	has := strings.Fields(string(text))
	if err != nil {
		version = "1"
		if text, err = f.ReadFile("/proc/self/mountinfo"); err != nil {
			return "", nil, nil, err
		}
		has = mountedControllers(string(text))
	}
	for _, c := range controllers {
		if !slices.Contains(has, c) {
			missing = append(missing, c)
		}
	}
	return version, controllers, missing, nil
}

// mountedControllers parses mountinfo and returns the version 1 controllers that are mounted below
// /sys/fs/cgroup.
func mountedControllers(mountinfo string) (has []string) {
	for line := range strings.Lines(mountinfo) {
		before, after, ok := strings.Cut(line, " - cgroup ")
		fields := strings.Fields(before)
		if !ok || len(fields) < 5 || !strings.HasPrefix(fields[4], root+"/") {
			continue
		}
		rest := strings.Fields(after)
		has = append(has, strings.Split(rest[len(rest)-1], ",")...)
	}
	return has
}

// IsReadOnly reports whether the groups that limits need are mounted read-only, as they are in an
// unprivileged container.
func IsReadOnly(f Files) bool {
	text, _ := f.ReadFile("/proc/self/mountinfo") // if the file cannot be read, assume that the groups are writable
	readOnly := map[string]bool{}                 // by controller; the last mount hides earlier ones
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		has := mountedControllers(line)
		if strings.Contains(line, " - cgroup2 ") && len(fields) > 5 && fields[4] == root {
			has = controllers
		}
		for _, c := range has {
			readOnly[c] = len(fields) > 5 && slices.Contains(strings.Split(fields[5], ","), "ro")
		}
	}
	return slices.ContainsFunc(controllers, func(c string) bool { return readOnly[c] })
}

// TryLimits makes a group with all kinds of limit, and removes it again.
func TryLimits(g Groups, group string) error {
	return errors.Join(g.Limit(group, Limits{CPUs: 0.01, Memory: 1 << 30, PIDs: 1}), g.Remove(group))
}
