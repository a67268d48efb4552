//go:build linux

package cgroup

import (
	"errors"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/sys/mountinfo"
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
		has = nil
		for m := range mountinfo.Parse(text) {
			has = append(has, mountedControllers(m)...)
		}
	}
	for _, c := range controllers {
		if !slices.Contains(has, c) {
			missing = append(missing, c)
		}
	}
	return version, controllers, missing, nil
}

// mountedControllers returns the version 1 controllers of a mount below /sys/fs/cgroup, among other options.
func mountedControllers(m mountinfo.Mount) []string {
	if m.Type != "cgroup" || !strings.HasPrefix(m.Point, root+"/") {
		return nil
	}
	return m.ListSuperOptions()
}

// IsReadOnly reports whether the groups that limits need are mounted read-only, as they are in an
// unprivileged container.
func IsReadOnly(f Files) bool {
	text, _ := f.ReadFile("/proc/self/mountinfo") // if the file cannot be read, assume that the groups are writable
	readOnly := map[string]bool{}                 // by controller; the last mount hides earlier ones
	for m := range mountinfo.Parse(text) {
		has := mountedControllers(m)
		if m.Type == "cgroup2" && m.Point == root {
			has = controllers
		}
		for _, c := range has {
			readOnly[c] = m.IsReadOnly()
		}
	}
	return slices.ContainsFunc(controllers, func(c string) bool { return readOnly[c] })
}

// TryLimits makes a group with all kinds of limit, and removes it again.
func TryLimits(g Groups, group string) error {
	return errors.Join(g.Limit(group, Limits{CPUs: 0.01, Memory: 1 << 30, PIDs: 1}), g.Remove(group))
}
