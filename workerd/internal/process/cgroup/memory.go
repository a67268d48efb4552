//go:build linux

package cgroup

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
)

// FindMemory returns how many bytes of memory are available to this process and its children. That
// is the machine's memory, or less if the process's cgroup or one of its ancestors has a limit. In
// a container, /proc/meminfo alone would show the host's memory.
func FindMemory(f Files) (int64, error) {
	meminfo, err := f.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, fmt.Errorf("find the machine's memory: %w", err)
	}
	memory := findNamedNumber(string(meminfo), "MemTotal:") << 10
	if memory <= 0 {
		return 0, errors.New("find the machine's memory: /proc/meminfo has no MemTotal")
	}
	// Check every group up to the root. A container may see its own group mounted as the root, and
	// none of the groups that /proc/self/cgroup names.
	for group := ownMemoryGroup(f); ; group = path.Dir(group) {
		if limit := memoryLimitOf(f, group); limit > 0 {
			memory = min(memory, limit)
		}
		if group == "/" {
			return memory, nil
		}
	}
}

// ownMemoryGroup returns the group that limits this process's memory, under either version.
func ownMemoryGroup(f Files) string {
	text, _ := f.ReadFile("/proc/self/cgroup") // without groups, there is no limit to find
	group := "/"
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(fields) < 3:
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			return path.Join("/", fields[2])
		case fields[1] == "":
			group = path.Join("/", fields[2])
		}
	}
	return group
}

// memoryLimitOf returns a group's limit, or 0 if it has none or cannot be seen.
func memoryLimitOf(f Files, group string) int64 {
	if text, err := f.ReadFile(path.Join(root, group, "memory.max")); err == nil {
		limit, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64) // "max" gives 0
		return limit
	}
	stat, _ := f.ReadFile(path.Join(root, "memory", group, "memory.stat"))
	return findNamedNumber(string(stat), "hierarchical_memory_limit")
}

// findNamedNumber returns the number on the line that begins with a name, or 0.
func findNamedNumber(text, name string) int64 {
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == name {
			n, _ := strconv.ParseInt(fields[1], 10, 64)
			return n
		}
	}
	return 0
}
