//go:build linux

package supervise

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/retry"
)

// killAll kills until no process of the command is left. A process that forks during one
// pass is found in the next.
func (j *job) killAll() {
	backoff := retry.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	for {
		select {
		case <-j.allExited:
			return
		default:
			j.signalAll()
		}
		select {
		case <-j.allExited:
			return
		case <-time.After(backoff.Next()):
		}
	}
}

// signalAll sends SIGKILL to every process of the command that it can find.
func (j *job) signalAll() {
	if j.mode.HasNamespaces() {
		_ = unix.Kill(-1, unix.SIGKILL) // everything in the namespace but us
		return
	}
	found := listChildren(os.Getpid())
	for i := 0; i < len(found); i++ {
		pid := found[i]
		found = append(found, listChildren(pid)...)
		// Killing a whole group at once stops chains of short-lived processes. Every
		// group below us belongs to the command.
		if group, err := unix.Getpgid(pid); err == nil && group > 1 && group != unix.Getpgrp() {
			_ = unix.Kill(-group, unix.SIGKILL)
		}
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}

// listChildren lists the children of all threads of a process.
func listChildren(pid int) []int {
	files, _ := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/children")
	if len(files) == 0 {
		return scanChildren(pid)
	}
	var found []int
	for _, file := range files {
		text, _ := os.ReadFile(file) // gone: it has no children any more
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				found = append(found, child)
			}
		}
	}
	return found
}

// scanChildren is for kernels without CONFIG_PROC_CHILDREN.
func scanChildren(pid int) []int {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	var found []int
	for _, dir := range dirs {
		stat, err := os.ReadFile(dir + "/stat")
		if err != nil {
			continue
		}
		// "PID (NAME) STATE PPID": the name may hold anything, also ")".
		rest := string(stat[strings.LastIndexByte(string(stat), ')')+1:])
		if fields := strings.Fields(rest); len(fields) > 1 && fields[1] == strconv.Itoa(pid) {
			child, _ := strconv.Atoi(filepath.Base(dir))
			found = append(found, child)
		}
	}
	return found
}
