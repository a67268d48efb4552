//go:build linux && !quick

package streamtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// TestOverlapHistories runs random edits and plain commands that overlap, through weir and in a local directory.
// Each command must find the same sources and outputs in both, and so the workspace must never be lost.
func TestOverlapHistories(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 1)
	w.RunAsAdmin("pool", "set", "p", "--terminals", "off")
	tests := map[string]func(*world){}
	for seed := range *sharingSeeds {
		tests[fmt.Sprint("seed ", seed)] = func(w *world) {
			const start = "echo '*.o' >.gitignore; mkdir d; echo 0 | tee a b >d/c"
			h := &overlapHistory{sharingHistory: sharingHistory{
				world: w.inNewTree(start), local: w.inNewTree(start), random: rand.New(rand.NewPCG(seed, 1)),
			}}
			for h.step < *sharingSteps/2 && !w.Failed() {
				h.playOverlapStep()
			}
			for len(h.shells) > 0 {
				h.endCommand()
			}
			h.compareWith("weir exec -- sh -c '"+listAll+"'", listAll)
		}
	}
	w.runSubtests(tests)
}

// overlapHistory is a sharingHistory whose shells are plain commands that read their script from a pipe.
type overlapHistory struct {
	sharingHistory
	first *pipedShell // the one that has opened the workspace; nil if it has ended
}

func (h *overlapHistory) playOverlapStep() {
	h.step++
	switch choice := h.random.IntN(12); {
	case choice < 2:
		h.editBoth(h.chooseChange(false))
	case choice < 4:
		script := listAll + "; " + h.chooseChange(true)
		h.compareWith("weir exec -- sh -c '"+script+"'", script)
	case choice < 5:
		script := listAll + "; " + h.chooseChange(true)
		h.compareWith("weir exec -- sh -c '"+script+"' | weir exec -- cat", script)
	case choice < 7:
		var remote, local []string
		for _, name := range []string{"p", "q", "d/r"} {
			script := fmt.Sprintf("echo %d | tee -a %s >>%[2]s.o", h.step, name)
			local = append(local, script)
			remote = append(remote, fmt.Sprintf("{ weir exec -- sh -c '%s' && grep -qx %d %s || echo failed; } &", script, h.step, name))
		}
		h.compareWith(strings.Join(remote, " ")+" wait", strings.Join(local, "; "))
	case choice < 9 && len(h.shells) < 3:
		h.Log("a long command starts")
		s := h.startPipedShell("exec", "sh")
		s.expectLine(listAll, h.local.runScript(listAll).Out)
		if len(h.shells) == 0 {
			h.first = s
		}
		h.shells = append(h.shells, s)
	case choice < 10 && h.first != nil:
		// The client of a command that has joined sends edits, and the others would wait for one that is under way.
		h.Log("the first command's client is suspended")
		h.Must(h.first.cmd.Process.Signal(syscall.SIGSTOP))
	case len(h.shells) > 0:
		h.endCommand()
	}
}

// compareWith runs a script in the tree, and its equivalent in the local directory.
func (h *overlapHistory) compareWith(remote, local string) {
	h.Log(remote)
	got := h.runScript("set -o pipefail; " + remote)
	if want := h.local.runScript(local).Out; got.Code != 0 || got.Out != want || strings.Contains(got.Err, "undone") {
		h.Errorf("got %+v, want %q", got, want)
	}
	h.expect(listSources, result{Out: h.local.runScript(listSources).Out})
}

// endCommand lets a long command write a file of its own, and end.
func (h *overlapHistory) endCommand() {
	at := h.random.IntN(len(h.shells))
	s := h.shells[at]
	h.Logf("long command %d ends", at)
	if s == h.first {
		h.first = nil
		h.Must(s.cmd.Process.Signal(syscall.SIGCONT))
	}
	script := fmt.Sprintf("echo %d | tee -a long >>long.o", h.step)
	s.expectLine(script, h.local.runScript(script).Out)
	s.expectEndWith()
	h.shells = slices.Delete(h.shells, at, at+1)
	h.expect(listSources, result{Out: h.local.runScript(listSources).Out})
}
