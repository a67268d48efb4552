package dirsync

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/proto/layers"
)

// When git needs an object that was not uploaded, it leaves marks in .git, some of which name its job. A lack counts
// for that job's command. If the marks name no running command, it counts for all that were busy.

// attributeLacks gives the marks that a scan has found to the commands, and removes them. busy are the
// commands that were busy since the previous scan.
func (t *Tracker) attributeLacks(root *os.Root, marks []string, busy []*Command) {
	if len(marks) == 0 {
		return
	}
	for _, c := range busy {
		c.hasLackedObject = true // a git that has failed halfway may have damaged their files too
	}
	isGeneral := func(base string) bool {
		return base != layers.LackedHistory && !strings.HasPrefix(base, layers.LackedBy)
	}
	for _, c := range t.listAskers(marks, layers.MissedBy, isGeneral, busy) {
		c.hasLackedObject = true
		c.hasAskedForIt = true
	}
	for _, c := range t.listAskersOfHistory(marks, busy) {
		c.hasLackedHistory = true
	}
	for _, mark := range marks {
		_ = root.Remove(mark) // if the mark stays, later commands are warned too
	}
}

func (t *Tracker) listAskersOfHistory(marks []string, busy []*Command) []*Command {
	return t.listAskers(marks, layers.LackedBy, func(base string) bool { return base == layers.LackedHistory }, busy)
}

// listAskers returns the commands that the marks with a prefix name. If there are only marks that isGeneral accepts, as
// from a filter or a client of 0.13.0, it returns busy.
func (t *Tracker) listAskers(marks []string, prefix string, isGeneral func(base string) bool, busy []*Command) (askers []*Command) {
	for _, mark := range marks {
		job, namesJob := strings.CutPrefix(path.Base(mark), prefix)
		i := slices.IndexFunc(t.commands, func(c *Command) bool { return strconv.FormatUint(c.Job, 10) == job })
		if namesJob && i >= 0 {
			askers = append(askers, t.commands[i])
		} else if namesJob {
			askers = append(askers, busy...)
		}
	}
	if len(askers) == 0 && slices.ContainsFunc(marks, func(mark string) bool { return isGeneral(path.Base(mark)) }) {
		return busy
	}
	return askers
}

// HasLackedHistory reports whether the git of a command may have asked for history that the client could have sent.
func (t *Tracker) HasLackedHistory(root *os.Root, c *Command) bool {
	var marks []string // those that no scan has removed yet
	for _, dir := range t.ListGitDirs() {
		// The script leaves the general mark last, so this order finds the other whenever it finds that one.
		if _, err := root.Lstat(path.Join(dir, layers.LackedHistory)); err == nil {
			marks = append(marks, layers.LackedHistory)
		}
		entries, _ := fs.ReadDir(root.FS(), dir) // the job may have removed it
		for _, entry := range entries {
			if strings.HasPrefix(entry.Name(), layers.LackedBy) {
				marks = append(marks, entry.Name())
			}
		}
	}
	return c.hasLackedHistory || slices.Contains(t.listAskersOfHistory(marks, []*Command{c}), c)
}
