//go:build linux

package processtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local"
)

// overviews lists the manual's pages whose commands this test does not run. Two have no procedure
// to follow, and cli/release/packages tests install.md.
var overviews = []string{"daily.md", "autoscaling.md", "install.md"}

// byHand is the manual's page on starting a cluster by hand. examples/cluster3 tests its code
// blocks, and the runbook tests its other commands.
const byHand = "by-hand.md"

// runbook runs the commands of the manual as an operator types them.
type runbook struct {
	*world
	pages map[string]string // maps each command in the manual to a page that has it
	typed map[string]bool
	// here maps hosts, paths and ids in the manual's commands to the values that the test uses.
	here map[string]string
	env  []string

	linuxWorker *local.Process // nil until it is started
}

func newRunbook(w *world) *runbook {
	r := &runbook{world: w, pages: map[string]string{}, typed: map[string]bool{}, here: map[string]string{}}
	inProse, inBlock := regexp.MustCompile("`(weir\\s[^`]+)`"), regexp.MustCompile(`(?m)^ *(weir [^#\n]+)`)
	pages, err := filepath.Glob("../../../docs/operate/*.md")
	w.Must(err)
	for _, page := range pages {
		if slices.Contains(overviews, filepath.Base(page)) {
			continue
		}
		text, err := os.ReadFile(page)
		w.Must(err)
		for i, part := range strings.Split(strings.ReplaceAll(string(text), "\\\n", " "), "```") {
			if i%2 == 1 && filepath.Base(page) == byHand {
				continue
			}
			for _, found := range []*regexp.Regexp{inProse, inBlock}[i%2].FindAllStringSubmatch(part, -1) {
				// Skip weir setup, which cli/release/packages tests, and weir exec, which is for
				// developers.
				if !strings.HasPrefix(found[1], "weir setup ") && found[1] != "weir exec" {
					r.pages[strings.Join(strings.Fields(found[1]), " ")] = filepath.Base(page)
				}
			}
		}
	}
	return r
}

// startCommand starts a command in the cluster's directory, and answers yes if it asks.
func (r *runbook) startCommand(line string) *command {
	r.t.Helper()
	r.typed[line] = true
	args := strings.Fields(line)[1:]
	for i, word := range args {
		if own, ok := r.here[word]; ok {
			args[i] = own
		} else if strings.HasPrefix(word, "/") || strings.Contains(word, "example.org") {
			r.t.Fatalf("%s: the test has nothing in place of %s", line, word)
		}
	}
	cmd := exec.Command(r.program, args...)
	cmd.Dir, cmd.Env, cmd.Stdin = r.Dir, append(os.Environ(), r.env...), strings.NewReader("yes\n")
	return r.launch(cmd, r.AdminFile)
}

// run repeats a command until it succeeds and prints says, because the previous step may need a
// moment to take effect.
func (r *runbook) run(line, says string) (said string) {
	r.t.Helper()
	done := false
	defer func() {
		if !done {
			r.t.Logf("%s said:\n%s", line, said)
		}
	}()
	r.WaitUntil(line+" to say "+says, func() bool {
		a := r.startCommand(line).wait()
		said = a.Out + a.Err
		done = a.Code == 0 && strings.Contains(said, says)
		return done
	})
	return said
}

// checkAllTyped fails the test for each command in the manual that was not run. The manual mentions
// the commands in onlyNamed without arguments, so a run with any arguments counts for them.
func (r *runbook) checkAllTyped(onlyNamed ...string) {
	for _, name := range onlyNamed {
		if r.pages[name] == "" {
			r.t.Errorf("no page names `%s`", name)
		}
		for line := range r.typed {
			if strings.HasPrefix(line, name+" ") {
				r.typed[name] = true
			}
		}
	}
	for line, page := range r.pages {
		if !r.typed[line] {
			r.t.Errorf("%s has `%s`, which the test does not run: add it to manual_test.go", page, line)
		}
	}
}
