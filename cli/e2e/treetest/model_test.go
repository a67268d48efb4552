//go:build linux

package treetest

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
)

// model is the expected state after the last command.
type model struct {
	local files // what the command would have left in a local directory, including outputs
	// shared holds the files and directories that were uploaded for the last command or written
	// back by it, as they then were in the user's tree.
	shared files
	// refused holds the user's version of each file whose write-back was refused. The version's
	// type may be Absent.
	refused     files
	lastRefused []string
	undone      map[string]bool // names that the command changed, if its changes were not written back
	// mustRenew means that the command's changes were not written back, or that a refused change
	// cannot stay in the workspace.
	mustRenew bool
	// hasChanged means that a command changed a .gitignore, and that the change was not written
	// back.
	hasChanged bool
}

// notes holds the messages that weir printed before a command.
type notes []string

func (n notes) mention(words string) bool {
	return slices.ContainsFunc(n, func(line string) bool { return strings.Contains(line, words) })
}

// expectFiles returns the files that a command must find in the workspace after sent was uploaded.
func (h *history) expectFiles(sent files, said notes, real files) files {
	if said.mention("empty workspace") {
		h.counts["empty workspaces"]++
		if !h.hasChanged && !h.hasNewlyIgnored(sent) && !h.hasRevealedDir(sent) {
			h.failf("nothing calls for an empty workspace")
		}
		h.model = model{refused: files{}}
		clear(h.isHidden)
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
			hasOldArrival = hasOldArrival || (n.kind == tree.Regular && n.time < h.lastCommandAt && h.hasExisted[name])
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
	h.updateHidden(sent, next)
	h.checkRenewal(next, said, hasOldArrival)
	return next
}

// hasNewlyIgnored reports whether a name that both the user and the workspace had is missing from
// the upload because git now ignores it.
func (h *history) hasNewlyIgnored(sent files) bool {
	for name, n := range h.shared {
		if sent[name].kind == tree.Absent && (h.user.isIgnored(name, n.isDir()) || h.local.isIgnored(name, n.isDir())) {
			return true
		}
	}
	return false
}

// wasDirIgnored reports whether both sides have ignored a directory since the last command.
func (h *history) wasDirIgnored(dir string) bool {
	return h.local.isIgnored(dir, true) && h.shared.isIgnored(dir, true)
}

// isRevealed reports whether the user's rules have just stopped ignoring an output that the user has had.
func (h *history) isRevealed(name string, sent files) bool {
	isDir := h.local[name].isDir()
	belongs := !h.user.isIgnored(name, isDir) || h.isTracked[name] || (isDir && sent[name].isDir())
	return h.isHidden[name] && belongs && h.local.isIgnored(name, isDir)
}

// isRevealedAndDeleted reports whether name is an output that the user once had and has deleted,
// and that the workspace has just stopped ignoring. The workspace also loses an ignore rule when
// the user's .gitignore begins to ignore itself, and so is no longer uploaded.
func (h *history) isRevealedAndDeleted(name string, real files) bool {
	isDir := h.local[name].isDir()
	isDeleted := h.user[name].kind == tree.Absent || h.user[name].isDir() != isDir
	return h.isHidden[name] && isDeleted && h.local.isIgnored(name, isDir) && !real.isIgnored(name, isDir)
}

func (h *history) hasRevealedDir(sent files) bool {
	return slices.ContainsFunc(sent.listNames(), func(name string) bool { return sent[name].isDir() && h.isRevealed(name, sent) })
}

func (h *history) updateHidden(sent, next files) {
	maps.DeleteFunc(h.isHidden, func(name string, _ bool) bool {
		return sent[name].kind != tree.Absent || next[name].kind == tree.Absent
	})
	for name, n := range h.shared {
		hasBecomeOutput := sent[name].kind == tree.Absent && next[name].kind == n.kind && next.isIgnored(name, n.isDir())
		if hasBecomeOutput {
			h.isHidden[name] = true
		}
	}
}

// staysAsOutput reports whether a file that the last command left, and that is not in the upload,
// stays in the workspace.
func (h *history) staysAsOutput(name string, sent files, said notes, real files) bool {
	// Ignore rules that only the workspace has may still apply to the file.
	isDeleted := h.isRevealed(name, sent) && !real.isIgnored(name, false)
	if name == includedName || sent.hasFileAbove(name) || isDeleted || h.isRevealedAndDeleted(name, real) {
		return false
	}
	for _, dir := range listAbove(name) {
		hasLeft := h.shared[dir].isDir() && !sent[dir].isDir()
		switch {
		case hasLeft && !h.user[dir].isDir() && !h.wasDirIgnored(dir):
			if !h.shared[name].isFile() && !h.undone[name] && !said.mention("ignored files in") && real[name].kind == tree.Absent {
				h.failf("%s has gone with its directory, and weir has not said so", name)
			}
			return false
		case h.isRevealed(dir, sent) && !sent[dir].isDir(), h.isRevealedAndDeleted(dir, real):
			return false
		// The directory is now ignored, and weir may have removed it with a notice.
		case hasLeft && said.mention("ignored files in") && real[dir].kind == tree.Absent:
			return false
		}
	}
	switch {
	// The command's changes were undone, but a new file may stay if git now ignores it.
	case h.undone[name]:
		return !h.shared[name].isFile() && real[name].isFile() && real.isIgnored(name, false) && !h.isTracked[name]
	case h.shared[name].isFile() && h.cameBack[name].isFile():
		hasItsTime := layers.IsTimeOfWriteBack(h.user[name].time, h.cameBack[name].time)
		isAsItCame := (h.user[name].kind == tree.Regular && hasItsTime) || h.user[name].kind == tree.Symlink
		// The file is missing from the upload because of an ignore rule that only the user has.
		if isAsItCame && real[name].isFile() && !real.isIgnored(name, false) {
			h.refused[name] = node{}
		}
		_, isRefused := h.refused[name]
		return isAsItCame && (!isRefused || real[name].isFile())
	}
	return !h.shared[name].isFile()
}

// checkRenewal updates the expected times when weir says that the sources count as changed. It
// fails if weir had no reason to say so.
func (h *history) checkRenewal(next files, said notes, hasOldArrival bool) {
	for name := range h.undone {
		stampName := withSuffix(name, ".stamp")
		input := withSuffix(name, ".s")
		_, isRefused := h.refused[input]
		// weir marks only sources as changed, and not ignored or refused files.
		isSource := !isRefused && (h.isTracked[input] || !h.user.isIgnored(input, false))
		isInputSent := isSource && h.shared[input].isFile() && h.shared[input] == h.user[input]
		isOutput := !h.user[stampName].isFile()
		if stamp, exists := next[stampName]; exists && isOutput && isInputSent && path.Ext(name) == ".gen" && !next[name].hasSameContent(h.local[name]) {
			// The generator must run again, so make its stamp older than its input. The exception
			// is a later command that gives the input a very old time: then a local make would not
			// run the generator either.
			stamp.time = min(ancient.UnixNano(), next[input].time-int64(time.Second))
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
		isDeletedDir := h.shared[name].isDir() && !h.user[name].isDir() && !h.wasDirIgnored(name)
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
