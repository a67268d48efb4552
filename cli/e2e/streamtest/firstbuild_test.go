//go:build linux && !quick

package streamtest

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// A shownCommand is a line that a page tells its reader to type, with the output that it promises.
type shownCommand struct {
	isInJob bool // typed into the shell of weir shell
	text    string
	output  []string
}

var (
	promptedLine = regexp.MustCompile(`^(job)?\$ (.*)`)
	// varyingText matches worker names, times, sizes and paths, which differ from run to run.
	varyingText = regexp.MustCompile(`/\S+|\d[\d.]*(ms|s)?`)
)

// readTranscripts returns the commands in a page's console blocks.
func readTranscripts(page string) (commands []shownCommand) {
	for _, block := range strings.Split(page, "```console\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		for line := range strings.Lines(block) {
			if m := promptedLine.FindStringSubmatch(line); m != nil {
				commands = append(commands, shownCommand{isInJob: m[1] != "", text: m[2]})
			} else {
				last := &commands[len(commands)-1]
				last.output = append(last.output, line)
			}
		}
	}
	return commands
}

func normalizeOutput(text string) string {
	return strings.Join(strings.Fields(varyingText.ReplaceAllString(text, "X")), " ")
}

// TestFirstBuildPage types the commands of docs/first-build.md into a terminal, and expects each line that the page shows.
func TestFirstBuildPage(t *testing.T) {
	testenv.Slow(t, "runs a cluster as processes")
	page, err := os.ReadFile("../../../docs/first-build.md")
	testenv.Must(t, err)
	commands := readTranscripts(string(page))
	if len(commands) < 10 {
		t.Fatalf("found only %d commands", len(commands))
	}
	dir := weirtest.PublicDir(t)
	w := &world{tree: dir}
	w.TB, w.Cluster = t, &local.Cluster{Config: local.Config{Dir: dir, Binary: weirtest.Program(t)}}
	moveData := strings.NewReplacer("/tmp/weir-demo", dir+"/demo")

	serve := w.startOnTerminal("sh", "-c", "exec "+moveData.Replace(commands[0].text))
	defer func() {
		w.Must(serve.cmd.Process.Signal(syscall.SIGINT))
		serve.expectExit(0)
	}()
	serve.typeAndAwait("", "Ctrl-C stops everything")
	commands[0].expectOutput(t, serve.shown.String())

	// The quotes keep the echo of a typed line from looking like the prompt that it sets.
	const setPrompt, prompt = `PS1='REA''DY> '` + "\n", "READY> "
	user := w.startOnTerminal("bash", "--norc", "--noediting")
	user.typeAndAwait(setPrompt, prompt)
	for i, c := range commands[1:] {
		from, opensShell := user.seen, !c.isInJob && i+2 < len(commands) && commands[i+2].isInJob
		if opensShell {
			// Wait for the remote shell's first prompt, which contains the worker's work directory.
			user.typeAndAwait(c.text+"\n", "-work/")
			user.typeAndAwait(setPrompt, prompt)
		} else {
			user.typeAndAwait(moveData.Replace(c.text)+"\n", prompt)
		}
		_, output, _ := strings.Cut(user.shown.String()[from:], "\n")
		c.expectOutput(t, output)
	}
	user.typeAndAwait("exit 0\n", "exit")
	user.expectExit(0)
}

func (c shownCommand) expectOutput(t *testing.T, got string) {
	t.Helper()
	for _, line := range c.output {
		if !strings.Contains(normalizeOutput(got), normalizeOutput(line)) {
			t.Errorf("%s does not print %q:\n%s", c.text, line, got)
		}
	}
}
