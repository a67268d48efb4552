//go:build linux

package treetest

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// listChanges returns the files that a command has changed and that should be written back. Files
// that already existed count too if git has stopped ignoring them.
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

// checkWriteBack checks that the user's tree got all of the command's changes, except those refused
// for a valid reason, and nothing else. It returns the names of the refused changes.
func (h *history) checkWriteBack(applied *writeback.Applied, changes map[string]bool, sent, left, after files) (refused []string) {
	isSkipped := map[string]bool{}
	for _, s := range applied.Skipped {
		name := s.Name
		isSkipped[name] = true
		isUsersOwn := h.user[name] != sent[name]
		isAbsolute := left[name].kind == tree.Symlink && path.IsAbs(left[name].content)
		isIgnored := h.user.isIgnored(name, false) && after.isIgnored(name, false) && !h.isTracked[name]
		switch {
		// The command moved the file, and its new name was not written back.
		case !left[name].isFile() && strings.Contains(s.Reason, "moved it to"):
		case !left[name].isDir() && after[name].isDir() && strings.Contains(s.Reason, "it stays for files"):
		case !left[name].isFile() && path.Base(name) == ".gitignore" && strings.Contains(s.Reason, "its directory"):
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
				// The command replaced the file with an ignored output, which is not written back.
				want = node{}
			}
		}
		if (want.isFile() || after[name].isFile()) && !after[name].hasSameContent(want) {
			h.failf("the user's tree has %s as %s, and should have %s", name, describeNode(after[name]), describeNode(want))
		}
	}
	return refused
}

// releaseUnignored checks that weir holds back from uploads exactly those files of the user that
// git has stopped ignoring. It then releases them, as if the user had agreed to upload them.
func (h *history) releaseUnignored(applied *writeback.Applied, left, after files) {
	for name, n := range after {
		isUsers := n.isFile() && n.hasSameContent(h.user[name]) && !h.isTracked[name]
		isUnignored := isUsers && h.user.isIgnored(name, false) && !after.isIgnored(name, false)
		isHeld := slices.Contains(applied.Unignored, name)
		if isHeld != isUnignored && (isHeld || !left[name].hasSameContent(n)) {
			h.failf("git has stopped ignoring the user's %s: %v; weir has held it: %v", name, isUnignored, isHeld)
		}
	}
	if len(applied.Unignored) > 0 {
		h.releaseHeld()
		h.counts["held files"]++
	}
}

// hasWarnedOf reports whether the write-back skipped dir, something inside it, or one of its
// parents.
func hasWarnedOf(applied *writeback.Applied, dir string) bool {
	return slices.ContainsFunc(applied.Skipped, func(s bundle.Skipped) bool { return tree.IsWithin(s.Name, dir) || tree.IsWithin(dir, s.Name) })
}

func (f files) countContent(content string) (count int) {
	for _, n := range f {
		if n.content == content {
			count++
		}
	}
	return count
}

// checkNothingIsLost fails if the user has lost a file that the command only moved. If part of a
// moved or deleted directory remains, weir must warn about it, and the remainder must keep its
// ignore rules.
func (h *history) checkNothingIsLost(c *command, applied *writeback.Applied, after files) {
	for name, n := range c.sent {
		if c.left[name].kind == n.kind || c.found[name].kind != n.kind {
			continue
		}
		isMoved := n.kind == tree.Regular && c.found[name].content == n.content && c.left.countContent(n.content) == c.found.countContent(n.content)
		if isMoved && h.user[name] == n && after.countContent(n.content) == 0 {
			h.failf("the command has moved %s, and the user has it under no name", name)
		}
		if n.isDir() && after[name].isDir() && !hasWarnedOf(applied, name) {
			h.failf("%s has stayed, and weir has not said so", name)
		}
		rules := path.Join(name, ".gitignore")
		if n.isDir() && after[name].isDir() && c.sent[rules].isFile() && !after[rules].isFile() {
			h.failf("%s has stayed without its .gitignore", name)
		}
	}
}

// checkEmptyDirs fails unless the user has the empty directories that the command has made.
func (h *history) checkEmptyDirs(c *command, applied *writeback.Applied, after files) {
	real := h.readFiles(h.workspace.Checkout())
	hasEntries := map[string]bool{}
	for name := range real {
		hasEntries[path.Dir(name)] = true
	}
	for name, n := range real {
		isMade := n.isDir() && !hasEntries[name] && !c.realBefore[name].isDir() && !real.isIgnored(name, true)
		if isMade && !after[name].isDir() && !hasWarnedOf(applied, name) {
			h.failf("the empty directory %s has not come back", name)
		}
	}
	h.counts["empty directories"] += len(applied.MadeDirs)
}

// checkOrder checks the order of modification times after a write-back. If a local make would run a
// generator, so must a make in the user's tree or in a new workspace.
func (h *history) checkOrder(c *command, after files) {
	for name, input := range c.left {
		targetName := withSuffix(name, targetSuffixes[path.Ext(name)])
		target := c.left[targetName]
		isComparable := func(name string) bool {
			n := c.left[name]
			hasCome := c.sent[name].isFile() || !h.user[name].isFile()
			return n.kind == tree.Regular && !n.isVague && hasCome && after[name].hasSameContent(n)
		}
		isOutOfDate := input.time > target.time && !isNear(input.time, target.time)
		if isOutOfDate && isComparable(name) && isComparable(targetName) && after[name].time <= after[targetName].time {
			h.failf("%s looks up to date in the user's tree, and not locally", targetName)
		}
	}
}

// isNear reports whether two times in nanoseconds are within a millisecond. A write-back spaces the
// times of files microseconds apart.
func isNear(a, b int64) bool { return time.Duration(a-b).Abs() <= time.Millisecond }

// releaseHeld simulates the user's consent to upload all files that weir holds back. It reports
// whether there were any.
func (h *history) releaseHeld() (wereAny bool) {
	held, err := tree.ReadStillIgnored(h.top)
	h.must(err)
	user := h.readFiles(h.top)
	for entry := range held {
		held[entry] = entry.IsInAdvance() && user.isIgnored(entry.Name(), !user[entry.Name()].isFile())
		wereAny = wereAny || !held[entry]
	}
	h.must(tree.ChangeStillIgnored(h.t.Context(), h.top, held))
	return wereAny
}
