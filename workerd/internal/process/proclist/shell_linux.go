package proclist

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// shellNames are the programs whose prompts count, also if the user has started one in the first shell.
var shellNames = []string{"sh", "bash", "dash", "ash", "zsh", "fish", "ksh", "mksh", "csh", "tcsh"}

// ReadState returns what the shell is doing. It fails if the shell has not started or has ended, if
// a sandbox such as gVisor hides it, or if this process may not trace it.
func (s *Shell) ReadState() (ShellState, error) {
	stat, err := readStat(s.pid)
	if err != nil {
		s.pid = findShell(s.Ancestor)
		stat, err = readStat(s.pid)
	}
	if err != nil {
		return ShellState{}, err
	}
	reader := s.pid
	if stat.foreground > 0 && stat.foreground != reader {
		reader = stat.foreground
		stat, _ = readStat(reader) // if the process has ended, stat is empty and does not count as a shell
	}
	if !slices.Contains(shellNames, stat.name) || stat.state != "S" {
		return ShellState{}, nil
	}
	// Read the count before the system call. Then anything that the shell does after we have
	// checked its system call changes the count.
	activity := fmt.Sprint(reader, " ", countSleeps(reader))
	isWaiting, err := waitsForInput(reader)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return ShellState{}, nil
	}
	return ShellState{IsAtPrompt: isWaiting, Reader: reader, Activity: activity}, err
}

// IsAlone reports whether the job's only processes are the shell that ReadState has found and its
// ancestors.
func (s *Shell) IsAlone() bool {
	children := listChildren()
	last := s.Ancestor
	for len(children[last]) == 1 && last != s.pid {
		last = children[last][0].ID
	}
	return last == s.pid && len(children[last]) == 0
}

func listChildren() map[int][]Entry {
	children := map[int][]Entry{}
	for _, e := range listEntries() {
		children[e.Parent] = append(children[e.Parent], e)
	}
	return children
}

// findShell returns the shell that is nearest below a process, or 0.
func findShell(ancestor int) int {
	if ancestor == 0 {
		return 0
	}
	children := listChildren()
	for queue := children[ancestor]; len(queue) > 0; queue = queue[1:] {
		if slices.Contains(shellNames, queue[0].Name) {
			return queue[0].ID
		}
		queue = append(queue, children[queue[0].ID]...)
	}
	return 0
}

type processStat struct {
	name, state string
	foreground  int // the process group that has its terminal; -1: it has no terminal
}

func readStat(pid int) (processStat, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return processStat{}, err
	}
	const stateField, foregroundField = 0, 5 // positions after the name, which may contain any character
	nameStart := bytes.IndexByte(text, '(') + 1
	nameEnd := bytes.LastIndexByte(text, ')')
	fields := strings.Fields(string(text[nameEnd+1:]))
	if nameEnd < nameStart || len(fields) <= foregroundField {
		return processStat{}, fmt.Errorf("cannot read the state of process %d", pid)
	}
	foreground, err := strconv.Atoi(fields[foregroundField])
	return processStat{name: string(text[nameStart:nameEnd]), state: fields[stateField], foreground: foreground}, err
}

// countSleeps returns how often a process has begun to wait, or "" if it has ended.
func countSleeps(pid int) string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
	count, _, _ := strings.Cut(rest, "\n")
	return count
}

// waitsForInput reports whether a sleeping shell waits for its user, and not for a command or the output of one.
func waitsForInput(pid int) (bool, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", pid))
	if err != nil {
		return false, err
	}
	var call int
	var descriptor uint64
	if _, err := fmt.Sscanf(string(text), "%d %v", &call, &descriptor); err != nil { // The shell has woken up.
		return false, nil
	}
	numbers := findCallNumbers(pid)
	if call != numbers.read {
		return call != noCall && !slices.Contains(numbers.busy, call), nil // line editors wait in one of the many forms of select and poll
	}
	input, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", pid))
	// zsh reads from a duplicate of its standard input
	read, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, descriptor))
	return read == input, err
}
