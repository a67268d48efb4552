//go:build linux

package treetest

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// includedName is always in the user's tree, and ignored. Some commands get it with --include.
const includedName = ".env"

const usualRules = "*.o\n*.stamp\n"

func (h *history) pickFrom(choices ...string) string { return choices[h.random.IntN(len(choices))] }

func (h *history) pickDirName() string {
	return h.pickFrom("a", "a", "b", "out", "a/b", "a/out", "b/a")
}

// pickFileName returns a random file name. Sometimes it returns a directory's name, so that a path
// changes its type.
func (h *history) pickFileName() string {
	if h.random.IntN(10) == 0 {
		return h.pickDirName()
	}
	dir := h.pickFrom(".", h.pickDirName())
	return path.Join(dir, h.pickFrom("x", "y")+h.pickFrom(".c", ".c", ".y", ".y", ".tab", ".s", ".tmp"))
}

// pickExisting returns a random existing name whose type is in kinds, or "". It never returns a
// .gitignore, which only editRules changes.
func (e *editor) pickExisting(kinds ...tree.Type) string {
	names := slices.DeleteFunc(e.files.listNames(), func(name string) bool {
		return !slices.Contains(kinds, e.files[name].kind) || name == includedName || path.Base(name) == ".gitignore"
	})
	if len(names) == 0 {
		return ""
	}
	return e.pickFrom(names...)
}

// newContent returns a unique file content. The sizes vary, because the worker waits a second
// before replacing a file with one of the same size.
func (h *history) newContent() string {
	h.contents++
	return fmt.Sprintf("%05d", h.contents) + strings.Repeat(" ", h.contents%499)
}

// advanceClock returns the time of the next event. The user's simulated clock is far in the past,
// and advances a minute at each event.
func (h *history) advanceClock() int64 {
	h.now += int64(time.Minute)
	return h.now
}

// pickOldTime returns a random past time that is at least several seconds away from the time of
// every event.
func (h *history) pickOldTime() int64 {
	return h.now - int64(1+h.random.IntN(60))*int64(time.Minute) + int64(15+5*h.random.IntN(7))*int64(time.Second)
}

// playEdit makes one of the changes that both users and commands make.
func (e *editor) playEdit() {
	now := e.advanceClock()
	file, anything := e.pickExisting(tree.Regular), e.pickExisting(tree.Regular, tree.Symlink, tree.Directory)
	dir, name := e.pickExisting(tree.Directory), e.pickFileName()
	switch n := e.random.IntN(20); {
	case n < 4 && file != "":
		e.noteStep("edit %s", file)
		e.writeFile(file, e.newContent(), now)
	case n < 6 && file != "":
		e.noteStep("mv %s %s", file, name)
		e.renameName(file, name)
	case n < 7 && dir != "":
		to := e.pickDirName()
		e.noteStep("mv %s %s", dir, to)
		e.renameName(dir, to)
	case n < 9 && anything != "":
		e.noteStep("rm -r %s", anything)
		e.removeName(anything)
	case n < 10 && file != "":
		e.noteStep("chmod %s", file)
		e.toggleMode(file)
	case n < 12:
		target := e.pickFrom("x.c", "a", "/opt/"+e.pickFrom("one", "two"))
		e.noteStep("ln -s %s %s", target, name)
		e.makeLink(name, target)
	case n < 14:
		e.editRules(now)
	default:
		e.noteStep("write %s", name)
		e.writeFile(name, e.newContent(), now)
	}
}

// playCommandsStep makes a random change in the workspace, including kinds of change that only a
// command makes.
func (e *editor) playCommandsStep() {
	file := e.pickExisting(tree.Regular)
	switch n := e.random.IntN(25); {
	case n < 2 && file != "":
		e.noteStep("touch %s", file)
		e.writeFile(file, e.files[file].content, e.advanceClock())
	case n < 3 && file != "":
		e.noteStep("touch -d 2000-01-01 %s", file)
		e.makeAncient(file)
	case n < 4:
		dir := e.pickDirName()
		e.noteStep("mkdir %s", dir)
		e.makeDirs(dir)
	case n < 5 && file != "":
		e.noteStep("mv %s %[1]s.o", file)
		e.renameName(file, file+".o")
	default:
		e.playEdit()
	}
}

func (e *editor) editRules(now int64) {
	name := path.Join(e.pickFrom(".", e.pickDirName()), ".gitignore")
	text := e.pickFrom("", "*.tmp\n", "out/\n", "*.tab\n*.gen\n", "*\n")
	if name == ".gitignore" {
		text = e.pickFrom(usualRules, usualRules, usualRules, "*.o\n") + strings.TrimPrefix(text, "*\n")
	}
	e.noteStep("write %s: %q", name, text)
	if text == "" {
		e.removeName(name)
	} else {
		e.writeFile(name, text+strings.Repeat("\n", len(e.newContent())), now)
	}
}

// playUsersStep makes a random change in the user's tree, including kinds of change that only the
// user makes.
func (h *history) playUsersStep() {
	e := &editor{history: h, top: h.top, files: h.user}
	file := e.pickExisting(tree.Regular)
	switch n := h.random.IntN(40); {
	case n < 2:
		name := h.pickFileName()
		t := h.pickOldTime()
		h.noteStep("cp -p %s, %v old", name, time.Duration(h.now-t))
		e.writeFile(name, h.newContent(), t)
	case n < 4 && file != "":
		t := []int64{h.advanceClock(), h.pickOldTime()}[h.random.IntN(2)]
		h.noteStep("touch %s, %v old", file, time.Duration(h.now-t))
		e.setTime(file, t)
	case n < 5 && file != "" && h.random.IntN(4) == 0:
		h.noteStep("edit %s, and keep its size and time", file)
		e.writeFile(file, h.newContent()[:5]+h.user[file].content[5:], h.user[file].time)
	case n < 6:
		dir := h.pickDirName()
		h.noteStep("mkdir %s", dir)
		e.makeDirs(dir)
	case n < 7:
		h.noteStep("edit %s", includedName)
		e.writeFile(includedName, h.newContent(), h.advanceClock())
	case n < 8:
		h.noteStep("git add -A")
		h.runGit("add", "-A")
		sources := h.user.selectSources(h.isTracked)
		clear(h.isTracked)
		for name, n := range sources {
			h.isTracked[name] = n.isFile()
		}
	default:
		e.playEdit()
	}
}

// targetSuffixes maps an input's suffix to its target's suffix, for the simulated make. A .tab is a
// generated source. The rule for a .stamp also writes a .gen file, which make does not know about.
var targetSuffixes = map[string]string{".c": ".o", ".y": ".tab", ".s": ".stamp"}

func withSuffix(name, suffix string) string { return strings.TrimSuffix(name, path.Ext(name)) + suffix }

// playMake simulates make, using the real modification times in the workspace. It must rebuild
// everything that a local make would, and anything else only where the model allows it.
func (e *editor) playMake(real files) {
	now := e.advanceClock()
	for _, name := range e.files.listNames() {
		suffix := targetSuffixes[path.Ext(name)]
		targetName := withSuffix(name, suffix)
		input, target := e.files[name], e.files[targetName]
		if suffix == "" || input.kind != tree.Regular || target.kind == tree.Symlink {
			continue
		}
		isBuilt := target.kind == tree.Absent || real[name].time > real[targetName].time
		isVague := input.isVague || target.isVague
		switch {
		case target.kind == tree.Absent || isVague:
		// Allow a millisecond, because a write-back spaces the times of files microseconds apart.
		case !isBuilt && input.time > target.time+int64(time.Millisecond):
			e.failf("make has skipped %s, which it builds locally", targetName)
		case isBuilt && max(input.time, input.latest) <= target.time:
			e.failf("make has built %s, which is up to date locally", targetName)
		}
		if !isBuilt {
			continue
		}
		e.noteStep("make builds %s", targetName)
		e.counts["targets built"]++
		if suffix == ".stamp" {
			e.writeFile(withSuffix(name, ".gen"), e.newContent(), now)
		}
		e.writeFile(targetName, e.newContent(), now)
	}
}
