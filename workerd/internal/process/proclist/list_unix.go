//go:build unix

package proclist

import (
	"slices"

	"golang.org/x/sys/unix"
)

// ListNames returns the program names of those of the processes that still run. It does not read
// their arguments, because a process can delay that.
func ListNames(pids []int) (names []string) {
	for _, e := range listEntries() {
		if e.State != "Z" && slices.Contains(pids, e.ID) {
			names = append(names, e.Name)
		}
	}
	return names
}

// ListBelow returns the descendants of a process, and the other members of the session that it leads.
func ListBelow(leader int) []Process {
	all := listEntries()
	children := map[int][]Entry{}
	isFound := map[int]bool{leader: true}
	var found []Entry
	for _, e := range all {
		children[e.Parent] = append(children[e.Parent], e)
		if session, _ := unix.Getsid(e.ID); e.ID != leader && (e.Parent == leader || session == leader) {
			found = append(found, e)
			isFound[e.ID] = true
		}
	}
	for i := 0; i < len(found); i++ {
		for _, child := range children[found[i].ID] {
			if !isFound[child.ID] {
				found = append(found, child)
				isFound[child.ID] = true
			}
		}
	}
	return describeEntries(found)
}
