//go:build linux

package cgroup

import (
	"io/fs"
	"testing"
)

// readOnlyFiles maps paths to their contents.
type readOnlyFiles struct {
	Files
	contents map[string]string
}

func (f readOnlyFiles) ReadFile(path string) ([]byte, error) {
	text, ok := f.contents[path]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return []byte(text), nil
}

func TestFindMemory(t *testing.T) {
	const own = "/proc/self/cgroup"
	for name, test := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"no groups":              {map[string]string{}, 4 << 30},
		"version 2, no limit":    {map[string]string{own: "0::/a\n", root + "/a/memory.max": "max\n"}, 4 << 30},
		"version 2, a parent":    {map[string]string{own: "0::/a/b\n", root + "/a/b/memory.max": "9000\n", root + "/a/memory.max": "5000\n"}, 5000},
		"version 2, a container": {map[string]string{own: "0::/worker\n", root + "/memory.max": "7000\n"}, 7000},
		"version 1, no limit": {
			map[string]string{own: "4:memory:/\n", root + "/memory/memory.stat": "hierarchical_memory_limit 9223372036854771712\n"},
			4 << 30,
		},
		"version 1, beside 2": {
			map[string]string{own: "0::/b\n4:memory:/a\n", root + "/memory/a/memory.stat": "rss 1\nhierarchical_memory_limit 6000\n"},
			6000,
		},
		"version 1, a hidden parent": {map[string]string{own: "4:memory:/docker/1\n", root + "/memory/memory.stat": "hierarchical_memory_limit 8000\n"}, 8000},
	} {
		test.files["/proc/meminfo"] = "MemTotal:        4194304 kB\nMemFree: 1 kB\n"
		if got, err := FindMemory(readOnlyFiles{contents: test.files}); got != test.want || err != nil {
			t.Errorf("%s: found %d bytes (%v), want %d", name, got, err, test.want)
		}
	}
}
