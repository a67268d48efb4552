//go:build linux

package privatenet

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// HasListener reports whether one of the processes has a socket that listens on a TCP port of the
// network. It also returns true if the worker lacks permission to check.
func (n *Network) HasListener(pids []int, port uint16) bool {
	sockets, err := n.findListeners(port)
	if err != nil || len(sockets) == 0 {
		return err != nil
	}
	return slices.ContainsFunc(pids, func(pid int) bool { return mayHoldSocket(pid, sockets) })
}

// IsPortTaken reports whether any socket listens on a TCP port of the network. It makes no connection.
func (n *Network) IsPortTaken(port uint16) bool {
	sockets, _ := n.findListeners(port)
	return len(sockets) > 0
}

// mayHoldSocket reports whether a process has one of the sockets, or the worker lacks permission to
// check. It checks every thread, since /proc/PID/fd is empty once the main thread has exited.
func mayHoldSocket(pid int, sockets []string) bool {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		dir := fmt.Sprintf("/proc/%d/task/%s/fd/", pid, thread.Name())
		files, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrPermission) {
			return true
		}
		for _, file := range files {
			if target, err := os.Readlink(dir + file.Name()); slices.Contains(sockets, target) || errors.Is(err, fs.ErrPermission) {
				return true
			}
		}
	}
	return errors.Is(err, fs.ErrPermission)
}

// findListeners returns the sockets that listen on a TCP port, as the links in /proc/PID/fd name them.
func (n *Network) findListeners(port uint16) (sockets []string, err error) {
	const addressField, stateField, inodeField, listening = 1, 3, 9, "0A"
	var table []byte
	err = RunIn(n.job, func() (err error) {
		table, err = os.ReadFile("/proc/thread-self/net/tcp")
		more, _ := os.ReadFile("/proc/thread-self/net/tcp6") // the kernel may lack IPv6
		table = append(table, more...)
		return err
	})
	suffix := fmt.Sprintf(":%04X", port)
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > inodeField && f[stateField] == listening && strings.HasSuffix(f[addressField], suffix) {
			sockets = append(sockets, "socket:["+f[inodeField]+"]")
		}
	}
	return sockets, err
}
