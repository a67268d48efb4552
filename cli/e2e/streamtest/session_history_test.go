//go:build linux && !quick

package streamtest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	sessionSeed  = flag.Uint64("session-seed", 0, "the seed of the first history of TestSessionHistories")
	sessionSeeds = flag.Uint64("session-seeds", 2, "how many it plays")
	sessionSteps = flag.Int("session-steps", 30, "the steps of each")
)

// TestSessionHistories makes random edits, checkouts, stashes, rebases and changes of ignore rules,
// both locally and in a weir shell. After each line, it checks the three rules of
// docs/design/workspaces.md#live-edits.
func TestSessionHistories(t *testing.T) {
	t.Parallel()
	const start = "git checkout -qb main; echo 0 | tee a b >c; echo '*.o' >.gitignore" + commitAll +
		"; git checkout -qb topic; printf '*.o\\n*.env\\n' >.gitignore; echo 1 >a" + commitAll
	tests := map[string]func(*world){}
	for i := range *sessionSeeds {
		seed := *sessionSeed + i
		tests[fmt.Sprint("seed ", seed)] = func(w *world) {
			h := &sessionHistory{world: w.inNewTree(start), random: rand.New(rand.NewPCG(seed, 0))}
			h.shell = h.startPipedShell("shell")
			for h.step < *sessionSteps && !w.Failed() {
				h.playStep()
			}
			before := h.runScript(showSources).Out
			h.shell.expectEndWith()
			h.expect(showSources, result{Out: before})
			h.expect("weir exec -- sh -c '"+showSources+"; "+showSecrets+"' 2>/dev/null; "+showOutputs, result{Out: before})
		}
	}
	startWorld(t, 1, 1).runSubtests(tests)
}

const (
	showSources = `grep -sH "" a b c .gitignore; true`
	showSecrets = `grep -sH "" *.env; true`
	showOutputs = `grep -sH "" *.o; true`
)

type sessionHistory struct {
	*world
	random  *rand.Rand
	shell   *pipedShell
	step    int
	outputs string // the ignored outputs that the shell has made, as showOutputs prints them
}

func (h *sessionHistory) pickFrom(choices ...string) string {
	return choices[h.random.IntN(len(choices))]
}

// chooseChange returns a random script that changes the tree, succeeds and prints nothing.
func (h *sessionHistory) chooseChange() (script string, movesHead bool) {
	name := h.pickFrom("a", "b", "c")
	if h.random.IntN(2) == 0 {
		rules := h.pickFrom("", `*.o\n`, `*.env\n`, `*.o\n*.env\n`)
		edit := fmt.Sprintf("echo %d >%s", h.step, name)
		return h.pickFrom(edit, edit, "rm -f "+name, "printf '"+rules+"' >.gitignore"), false
	}
	git := h.pickFrom("checkout main", "checkout topic", "checkout topic", "stash", "stash pop",
		"stash pop", "commit -am more", "rebase main || git rebase --abort")
	return "{ " + asSomebody + git + "; } >/dev/null 2>&1; true", true
}

func (h *sessionHistory) playStep() {
	h.step++
	script, movesHead := h.chooseChange()
	switch choice := h.random.IntN(10); {
	case choice < 5:
		h.Logf("the user: %s", script)
		h.editTree(fmt.Sprintf("git check-ignore -q %d.env && echo secret >%[1]d.env; %s", h.step, script))
		h.expectUsersFiles()
	case choice < 9:
		h.Logf("the shell: %s", script)
		before, output := h.runScript(showSources).Out, fmt.Sprintf("%03d.o", h.step)
		if h.askShell("git check-ignore "+output+" && echo output >"+output) != "" {
			h.outputs += output + ":output\n"
		}
		h.shell.expectLine(script, "")
		var said string
		h.WaitUntil("the write-back, or a warning", func() (isRight bool) {
			said, isRight = h.checkLine()
			return isRight && !strings.Contains(said, "have not come back yet")
		})
		if movesHead && strings.Contains(said, "has moved") {
			h.expect(showSources, result{Out: before})
		}
	default:
		h.playConflict(h.pickFrom("a", "b", "c"))
	}
}

// playConflict changes one file both in the shell and locally, and checks that the local version
// wins.
func (h *sessionHistory) playConflict(name string) {
	h.Logf("both change %s", name)
	theirs, mine := fmt.Sprintln("theirs", h.step), fmt.Sprintln("mine", h.step)
	finish := h.shell.beginLine(fmt.Sprintf("echo theirs %d >%s", h.step, name))
	h.editTree(fmt.Sprintf("printf %q >../saved; mv ../saved %s", mine, name))
	finish()
	h.shell.expectLine("cat "+name, mine)
	h.WaitUntil("the copy", func() bool { return strings.Count(h.readCopies(h.shell.errs.String(), name), theirs) == 1 })
	h.expectUsersFiles()
}

// expectUsersFiles checks, when the shell has changed nothing, that the very next line passes
// checkLine and leaves the user's tree unchanged.
func (h *sessionHistory) expectUsersFiles() {
	before := h.runScript(showSources).Out
	if said, isRight := h.checkLine(); !isRight {
		h.Errorf("the shell has %q, the user has %q, and weir has said %q", h.askShell(showSources), before, said)
	}
	h.expect(showSources, result{Out: before})
}

// checkLine enters a line, and checks that no ignored file was deleted or copied between the user
// and the worker. isRight reports that weir's warning before the line names exactly the sources
// that differ between the shell and the user, so that no write-back is under way.
func (h *sessionHistory) checkLine() (said string, isRight bool) {
	users, before := h.runScript(showSources).Out, len(h.shell.errs.String())
	mark := fmt.Sprintf("line %d of errors\n", h.shell.count)
	found := h.askShell(showSources + "; printf '" + strings.TrimSpace(mark) + "\\n' >&3")
	h.WaitUntil("the line's errors", func() bool { return h.shell.errs.Contains(mark) })
	said, _, _ = strings.Cut(h.shell.errs.String()[before:], mark)
	if got := h.askShell(showSecrets + "; " + showOutputs); got != h.outputs {
		h.Fatalf("the shell's secrets and outputs are %q, want %q", got, h.outputs)
	}
	h.expect(showOutputs, result{})
	if found == users {
		return said, !strings.Contains(said, differenceNotice)
	}
	return said, strings.Contains(said, differenceNotice+listDifferences(found, users)+": ")
}

// listDifferences compares two outputs of showSources, and lists the files as weir's warning does.
func listDifferences(found, users string) string {
	var names []string
	for _, name := range []string{".gitignore", "a", "b", "c"} {
		lines := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + `:.*`)
		if !slices.Equal(lines.FindAllString(found, -1), lines.FindAllString(users, -1)) {
			names = append(names, strconv.Quote(name))
		}
	}
	if len(names) > 3 {
		return strings.Join(names[:3], ", ") + " and 1 more"
	}
	return strings.Join(names, ", ")
}

// askShell enters a line and returns its output. Within the line, file descriptor 3 is weir's
// standard error.
func (h *sessionHistory) askShell(line string) string {
	file := h.shared + "/answer"
	h.shell.count++
	end := fmt.Sprintf("end of %d\n", h.shell.count)
	_, err := fmt.Fprintf(h.shell.lines, "{ %s; } 3>&2 >%s; echo %s", line, file, end)
	h.Must(err)
	h.WaitUntil("the end of "+line, func() bool { return strings.HasSuffix(h.shell.out.String(), end) })
	answer, err := os.ReadFile(file)
	h.Must(err)
	h.Must(os.Remove(file))
	return string(answer)
}
