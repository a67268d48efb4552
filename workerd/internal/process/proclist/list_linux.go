package proclist

import (
	"io"
	"os"
	"strconv"
	"strings"
)

// maxCommand is how many bytes of a process's arguments are read.
const maxCommand = 1024

// DescribeProcesses returns those of the processes that still exist.
func DescribeProcesses(pids []int) []Process { return describeEntries(readEntries(pids)) }

func listEntries() []Entry {
	var pids []int
	dirs, _ := os.ReadDir("/proc") // after an error, use the entries read so far
	for _, dir := range dirs {
		if pid, err := strconv.Atoi(dir.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return readEntries(pids)
}

func readEntries(pids []int) (entries []Entry) {
	for _, pid := range pids {
		status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
		if err != nil {
			continue // the process has ended
		}
		e := Entry{ID: pid, Process: Process{PID: pid}}
		for line := range strings.Lines(string(status)) {
			switch key, value, _ := strings.Cut(strings.TrimSpace(line), ":\t"); key {
			case "Name":
				e.Name = value
			case "State":
				e.State, _, _ = strings.Cut(value, " ")
			case "PPid":
				e.Parent, _ = strconv.Atoi(value)
			case "NSpid": // The last number is the pid in the innermost namespace.
				e.PID, _ = strconv.Atoi(value[strings.LastIndexByte(value, '\t')+1:])
			}
		}
		entries = append(entries, e)
	}
	return entries
}

func describeEntries(entries []Entry) []Process {
	for i, e := range entries {
		if file, err := os.Open("/proc/" + strconv.Itoa(e.ID) + "/cmdline"); err == nil {
			text, _ := io.ReadAll(io.LimitReader(file, maxCommand)) // the process may have ended
			file.Close()
			entries[i].Command = strings.ReplaceAll(strings.TrimRight(string(text), "\x00"), "\x00", " ")
		}
	}
	return ArrangeAsTree(entries)
}
