//go:build linux

package treetest

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/internal/tree"
)

// model is what is known of the last command.
type model struct {
	local files // what it has left in a local directory, with outputs
	// shared are the files and directories that it was sent or has sent back, as the user's tree had them then.
	shared files
	// refused has the user's version of each file whose change the tree has refused. Its type may be Absent.
	refused     files
	lastRefused []string
	undone      map[string]bool // its changes, if they have not come back
	mustRenew   bool            // they have not, or a refused one cannot stay
	hasChanged  bool            // ignore rules, with changes that have not come back
}

// notes are what weir has told the user before a command.
type notes []string

func (n notes) mention(words string) bool {
	return slices.ContainsFunc(n, func(line string) bool { return strings.Contains(line, words) })
}

// expectFiles returns what a command must find, if it is sent some files.
func (h *history) expectFiles(sent files, said notes, real files) files {
	if said.mention("empty workspace") {
		h.counts["empty workspaces"]++
		if !h.hasChanged && !h.hasNewlyIgnored(sent) {
			h.failf("nothing calls for an empty workspace")
		}
		h.model = model{refused: files{}}
	}
	next := files{}
	for name := range h.local {
		h.hasExisted[name] = true
	}
	hasOldArrival := false
	for name, n := range sent {
		old := h.local[name]
		usersVersion, isRefused := h.refused[name]
		switch {
		case isRefused && usersVersion == n && old.isFile() && n.isFile() && !h.undone[name]:
			n = old
		case n.hasSameContent(old) && n == h.shared[name]:
			n = old
			delete(h.refused, name)
		default:
			n.latest = h.now
			n.isVague = old.isVague && n.hasSameContent(old)
			hasOldArrival = hasOldArrival || n.kind == tree.Regular && n.time < h.lastCommandAt && h.hasExisted[name]
			delete(h.refused, name)
		}
		next[name] = n
		h.hasExisted[name] = true
	}
	for _, name := range h.local.listNames() {
		if _, isSent := sent[name]; isSent {
			continue
		}
		if h.local[name].isFile() && h.staysAsOutput(name, sent, said, real) {
			next.addWithDirs(name, h.local[name])
		}
		isOutput := real.isIgnored(name, false) && !h.isTracked[name]
		if isOutput || !next[name].isFile() {
			delete(h.refused, name)
		}
	}
	h.checkRenewal(next, said, hasOldArrival)
	return next
}

// hasNewlyIgnored reports whether something that both sides had has left the upload, and git ignores it.
func (h *history) hasNewlyIgnored(sent files) bool {
	for name, n := range h.shared {
		if sent[name].kind == tree.Absent && (h.user.isIgnored(name, n.isDir()) || h.local.isIgnored(name, n.isDir())) {
			return true
		}
	}
	return false
}

// staysAsOutput decides about a file that the last command has left, and that is not in the upload.
func (h *history) staysAsOutput(name string, sent files, said notes, real files) bool {
	if name == includedName || sent.hasFileAbove(name) {
		return false
	}
	for _, dir := range listAbove(name) {
		hasLeft := h.shared[dir].isDir() && !sent[dir].isDir()
		switch {
		case hasLeft && !h.user[dir].isDir() && !h.local.isIgnored(dir, true):
			if !h.shared[name].isFile() && !h.undone[name] && !said.mention("ignored files in") && real[name].kind == tree.Absent {
				h.failf("%s has gone with its directory, and weir has not said so", name)
			}
			return false
		case hasLeft && said.mention("ignored files in") && real[dir].kind == tree.Absent: // it is ignored, and may be gone
			return false
		}
	}
	switch {
	case h.undone[name]: // a new file may stay if git ignores it by now
		return !h.shared[name].isFile() && real[name].isFile() && real.isIgnored(name, false) && !h.isTracked[name]
	case h.shared[name].isFile() && h.cameBack[name].isFile():
		distance := time.Duration(h.user[name].time - h.cameBack[name].time).Abs() // the files of a write-back are microseconds apart
		isAsItCame := h.user[name].isFile() && distance < time.Second || h.user[name].kind == tree.Symlink
		if isAsItCame && real[name].isFile() && !real.isIgnored(name, false) { // by a rule that only the user has
			h.refused[name] = node{}
		}
		_, isRefused := h.refused[name]
		return isAsItCame && (!isRefused || real[name].isFile())
	}
	return !h.shared[name].isFile()
}

// checkRenewal allows for the sources that count as changed, if weir has a reason and has said so.
func (h *history) checkRenewal(next files, said notes, hasOldArrival bool) {
	for name := range h.undone {
		stampName := withSuffix(name, ".stamp")
		input := withSuffix(name, ".s")
		_, isRefused := h.refused[input]
		isSource := !isRefused && (h.isTracked[input] || !h.user.isIgnored(input, false)) // only those count as changed
		isInputSent := isSource && h.shared[input].isFile() && h.shared[input] == h.user[input]
		isOutput := !h.user[stampName].isFile()
		if stamp, exists := next[stampName]; exists && isOutput && isInputSent && path.Ext(name) == ".gen" && !next[name].hasSameContent(h.local[name]) {
			stamp.time = 0 // the generator has to run again
			next[stampName] = stamp
		}
	}
	if !said.mention("count as changed") {
		return
	}
	h.counts["renewals"]++
	for _, name := range h.lastRefused {
		h.mustRenew = h.mustRenew || h.user[name].isDir() || next.hasFileAbove(name)
	}
	if !h.mustRenew && !hasOldArrival {
		h.failf("nothing calls for sources to count as changed")
	}
	for name, n := range next {
		n.latest = h.now
		next[name] = n
	}
}

// compareFiles fails unless the workspace has just the expected files, and the directories of the upload.
func (h *history) compareFiles(real, want files) {
	for _, name := range want.listNames() {
		if !real[name].hasSameContent(want[name]) {
			h.failf("the command finds %s as %s, and locally as %s", name, describeNode(real[name]), describeNode(want[name]))
		}
	}
	for _, name := range real.listNames() {
		_, isWanted := want[name]
		isDeletedDir := h.shared[name].isDir() && !h.user[name].isDir() && !h.local.isIgnored(name, true)
		if !isWanted && (real[name].isFile() || isDeletedDir) {
			h.failf("the command finds %s, which is gone locally", name)
		}
	}
}

func describeNode(n node) string {
	kinds := map[tree.Type]string{tree.Absent: "nothing", tree.Regular: "file", tree.Directory: "directory", tree.Symlink: "link"}
	if n.isExecutable {
		return "program " + strings.TrimSpace(n.content)
	}
	return kinds[n.kind] + " " + strings.TrimSpace(n.content)
}

// listChanges returns the files that a command has changed and that should come back. Those that it has
// found count too if git no longer ignores them.
func (h *history) listChanges(sent, found, left files) map[string]bool {
	changes := map[string]bool{}
	sources := left.selectSources(h.isTracked)
	for name, n := range left {
		_, isRefused := h.refused[name]
		isKnown := sent[name].isFile() || isRefused
		switch {
		case !n.isFile():
		case isKnown && n.hasSameContent(found[name]):
		case sources[name].isFile() || sent[name].kind == n.kind:
			changes[name] = true
		}
	}
	for name, n := range sent {
		if n.isFile() && left[name].kind != found[name].kind {
			changes[name] = true
		}
	}
	return changes
}

// checkWriteBack fails unless the user's tree has got all changes that it has no reason to refuse, and nothing else.
// It returns the changes that it has refused.
func (h *history) checkWriteBack(applied *upload.Applied, changes map[string]bool, sent, left, after files) (refused []string) {
	isSkipped := map[string]bool{}
	for _, s := range applied.Skipped {
		name := s.Name
		isSkipped[name] = true
		isUsersOwn := h.user[name] != sent[name]
		isAbsolute := left[name].kind == tree.Symlink && path.IsAbs(left[name].content)
		isIgnored := h.user.isIgnored(name, false) && after.isIgnored(name, false) && !h.isTracked[name]
		switch {
		case !left[name].isFile() && strings.Contains(s.Reason, "moved it to"): // and that name has not come back
		case !left[name].isDir() && after[name].isDir() && strings.Contains(s.Reason, "it stays for files"):
		case isUsersOwn && strings.Contains(s.Reason, "meanwhile"):
		case isAbsolute || isIgnored || after[name].isDir() || after.hasFileAbove(name):
			refused = append(refused, name)
		default:
			h.failf("%s has not come back: %s", name, s.Reason)
		}
	}
	all := maps.Clone(after)
	maps.Copy(all, h.user)
	maps.Copy(all, left)
	for _, name := range all.listNames() {
		want := h.user[name]
		if changes[name] && !isSkipped[name] {
			want = left[name]
			if want.isFile() && want.kind != sent[name].kind && left.isIgnored(name, false) && !h.isTracked[name] {
				want = node{} // what has taken its place is an output
			}
		}
		if (want.isFile() || after[name].isFile()) && !after[name].hasSameContent(want) {
			h.failf("the user's tree has %s as %s, and should have %s", name, describeNode(after[name]), describeNode(want))
		}
	}
	return refused
}
