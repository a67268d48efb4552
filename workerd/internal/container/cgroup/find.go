//go:build linux

package cgroup

import (
	"slices"
	"strings"
)

// Find returns the version of a machine's groups, the controllers that limits need, and those of
// them that are missing.
func Find(f Files) (version string, needed, missing []string, err error) {
	version = "2"
	text, err := f.ReadFile(root + "/cgroup.controllers")
	has := strings.Fields(string(text))
	if err != nil {
		version = "1"
		if text, err = f.ReadFile("/proc/self/mountinfo"); err != nil {
			return "", nil, nil, err
		}
		has = mounted(string(text))
	}
	for _, c := range controllers {
		if !slices.Contains(has, c) {
			missing = append(missing, c)
		}
	}
	return version, controllers, missing, nil
}

// mounted returns the mounted controllers of version 1 below the root, from mountinfo.
func mounted(mountinfo string) (has []string) {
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
