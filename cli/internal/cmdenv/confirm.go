package cmdenv

import (
	"bufio"
	"fmt"
	"strings"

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
