//go:build unix && !linux

package proclist

import (
	"os/exec"
	"strconv"
	"strings"
)

// listEntries runs ps, since the kernel's process tables change between releases of the system. It
// leaves out arguments: ps escapes some of their characters, so a secret among them would no longer
// be recognised and masked.
func listEntries() (entries []Entry) {
	// on failure, the list is empty
	table, _ := exec.Command("/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "state=", "-o", "ucomm=").Output()
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}
		pid, _ := strconv.Atoi(fields[0])
		parent, _ := strconv.Atoi(fields[1])
		entries = append(entries, Entry{
			ID:      pid,
			Parent:  parent,
			Process: Process{PID: pid, State: fields[2][:1], Name: strings.Join(fields[3:], " ")},
		})
	}
	return entries
}

func describeEntries(entries []Entry) []Process { return ArrangeAsTree(entries) }
