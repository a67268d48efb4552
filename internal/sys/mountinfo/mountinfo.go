// Package mountinfo parses Linux's table of mounts, /proc/PID/mountinfo.
//
// The parser of prometheus/procfs reads no thread's table, decodes no paths, and refuses a whole table
// because of one odd line.
package mountinfo

import (
	"iter"
	"slices"
	"strings"
)

// Mount is a line of the table.
type Mount struct {
	Root  string // the directory of the file system that is mounted
	Point string // where it is mounted
	Type  string // of the file system, such as cgroup2

	options, superOptions string
}

// IsReadOnly reports whether the mount is read-only.
func (m Mount) IsReadOnly() bool { return slices.Contains(strings.Split(m.options, ","), "ro") }

// ListSuperOptions returns the file system's own options, such as the controllers of a cgroup hierarchy.
func (m Mount) ListSuperOptions() []string { return strings.Split(m.superOptions, ",") }

var pathEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// Parse returns the mounts of a table in their order, in which later ones hide earlier ones.
func Parse(table []byte) iter.Seq[Mount] {
	return func(yield func(Mount) bool) {
		for line := range strings.Lines(string(table)) {
			mount, fileSystem, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " - ")
			fields := strings.SplitN(mount, " ", 7)
			if len(fields) < 6 {
				continue
			}
			m := Mount{Root: pathEscapes.Replace(fields[3]), Point: pathEscapes.Replace(fields[4]), options: fields[5]}
			m.Type, fileSystem, _ = strings.Cut(fileSystem, " ")
			_, m.superOptions, _ = strings.Cut(fileSystem, " ") // after the source
			if !yield(m) {
				return
			}
		}
	}
}
