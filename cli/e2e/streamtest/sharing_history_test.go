//go:build linux && !quick

package streamtest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var (
	sharingSeeds = flag.Uint64("sharing-seeds", 1, "how many histories TestSharingHistories plays")
	sharingSteps = flag.Int("sharing-steps", 40, "the steps of each")
)

// TestSharingHistories runs random edits, shells and concurrent commands through weir, and the same
// steps in a local directory. Each line and command must see the same files in both, and leave the
// user with the same sources.
func TestSharingHistories(t *testing.T) {
	t.Parallel()
	tests := map[string]func(*world){}
	for seed := range *sharingSeeds {
		tests[fmt.Sprint("seed ", seed)] = func(w *world) {
			const start = "echo '*.o' >.gitignore; mkdir d; echo 0 | tee a b >d/c"
			h := &sharingHistory{world: w.inNewTree(start), local: w.inNewTree(start), random: rand.New(rand.NewPCG(seed, 0))}
			h.openShell()
			for h.step < *sharingSteps && !w.Failed() {
				h.playStep()
			}
			for len(h.shells) > 0 {
				h.closeShell()
			}
			h.expect("weir exec -- sh -c '"+listAll+"' 2>/dev/null", result{Out: h.local.runScript(listAll).Out})
		}
	}
	startWorld(t, 1, 1).runSubtests(tests)
}

const (
	listAll     = `find * -type f | LC_ALL=C sort | xargs -r grep -H ""; true`
	listSources = `find * -type f ! -name "*.o" | LC_ALL=C sort | xargs -r grep -H ""; true`
)

type sharingHistory struct {
	*world
	local  *world
	random *rand.Rand
	shells []*pipedShell
	step   int
}

func (h *sharingHistory) playStep() {
	h.step++
	switch choice := h.random.IntN(12); {
	case choice < 3:
		h.editBoth(h.chooseChange(false))
	case choice < 6:
		script := listAll + "; " + h.chooseChange(true)
		at := h.random.IntN(len(h.shells))
		h.Logf("shell %d: %s", at, script)
		h.shells[at].expectLine(script, h.local.runScript(script).Out)
		want := h.local.runScript(listSources).Out
		h.WaitUntil("the shell's changes", func() bool { return h.runScript(listSources).Out == want })
	case choice < 9:
		script := listAll + "; " + h.chooseChange(true)
		h.Logf("weir exec: %s", script)
		h.expect("weir exec -- sh -c '"+script+"' 2>/dev/null", result{Out: h.local.runScript(script).Out})
		h.expect(listSources, result{Out: h.local.runScript(listSources).Out})
	case choice < 10:
		h.cancelCommand()
	case len(h.shells) == 1:
		h.openShell()
	default:
		h.closeShell()
	}
}

// chooseChange returns a random script that changes files and prints nothing. It uses few different
// contents, so that files often return to an earlier content.
func (h *sharingHistory) chooseChange(isCommand bool) string {
	names := []string{"a", "b", "e", "d/c", "d/f"}
	name, other := names[h.random.IntN(len(names))], names[h.random.IntN(len(names))]
	changes := []string{
		fmt.Sprintf("echo %d >%s", h.random.IntN(3), name),
		fmt.Sprintf("echo %d >>%s", h.step, name),
		"rm -f " + name,
		fmt.Sprintf("mv %s %s 2>/dev/null", name, other),
		"touch " + name,
	}
	if isCommand {
		changes = append(changes, fmt.Sprintf("echo output %d >%s.o", h.step, name))
	}
	return changes[h.random.IntN(len(changes))] + "; true"
}

func (h *sharingHistory) editBoth(script string) {
	h.Logf("the user: %s", script)
	h.editTree(script)
	h.local.editTree(script)
}

// cancelCommand interrupts a command that has changed a file. The change stays in the workspace,
// and weir warns about it until the user overwrites the file.
func (h *sharingHistory) cancelCommand() {
	h.Log("a cancelled command")
	command, _ := h.startSleeper("echo half >a")
	h.Must(command.Process.Signal(syscall.SIGINT))
	awaitExitCode(command)
	s := h.shells[0]
	before := len(s.errs.String())
	s.expectLine("cat a", "half\n")
	h.WaitUntil("a warning", func() bool {
		return strings.Contains(s.errs.String()[before:], differenceNotice+`"a": git or a stopped`)
	})
	h.expect(listSources, result{Out: h.local.runScript(listSources).Out})
	h.editBoth(fmt.Sprintf("echo after %d >a", h.step))
}

func (h *sharingHistory) openShell() {
	h.Log("a shell opens")
	h.shells = append(h.shells, h.startPipedShell("shell"))
}

func (h *sharingHistory) closeShell() {
	at := h.random.IntN(len(h.shells))
	h.Logf("shell %d exits", at)
	h.shells[at].expectEndWith()
	h.shells = slices.Delete(h.shells, at, at+1)
}
