package cmdenv

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/charmbracelet/x/term"

	"github.com/weirbuild/weir/cli/internal/ui"
)

// AskConfirmation asks before a change that cannot be undone.
func (e *Env) AskConfirmation(yes bool, question string) error {
	if yes {
		return nil
	}
	fmt.Fprintln(e.Stderr, question, "Type yes to continue.")
	answer, _ := bufio.NewReader(e.Stdin).ReadString('\n')
	if strings.TrimSpace(answer) != "yes" {
		return UsageError("not confirmed, so nothing was changed; in scripts, use --yes")
	}
	return nil
}

// AnnounceRisk prints a paragraph about what may go wrong, before AskToGoOn.
func (e *Env) AnnounceRisk(risk string) {
	fmt.Fprintf(e.Stderr, "\n%s\n", strings.Join(ui.Wrap(risk, 78), "\n"))
}

// AskToGoOn reports whether the user types yes.
func (e *Env) AskToGoOn() bool {
	fmt.Fprint(e.Stderr, "Go on? Type yes: ")
	var answer string
	if _, err := fmt.Fscanln(e.Stdin, &answer); err != nil {
		fmt.Fprintln(e.Stderr)
	}
	return answer == "yes"
}

// ConfirmAtTerminal prints the warning doubt, unless it is empty, and asks whether to continue. It
// asks only at a terminal, so that scripts are not blocked.
func (e *Env) ConfirmAtTerminal(doubt string) error {
	if doubt == "" {
		return nil
	}
	e.AnnounceRisk(doubt)
	if e.CanAsk() && !e.AskToGoOn() {
		return UsageError("nothing has been changed: the answer was not yes")
	}
	return nil
}

// CanAsk reports whether a user at a terminal would see a question, and could answer it.
func (e *Env) CanAsk() bool {
	in, isFile := e.Stdin.(*os.File)
	return isFile && term.IsTerminal(in.Fd()) && TerminalWidth(e.Stderr) > 0
}
