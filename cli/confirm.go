package cli

import (
	"bufio"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
)

// askConfirmation asks before a change that cannot be undone.
func (e *env) askConfirmation(yes bool, question string) error {
	if yes {
		return nil
	}
	fmt.Fprintln(e.stderr, question, "Type yes to continue.")
	answer, _ := bufio.NewReader(e.stdin).ReadString('\n')
	if strings.TrimSpace(answer) != "yes" {
		return usageError("not confirmed, so nothing was changed; in scripts, use --yes")
	}
	return nil
}

func (e *env) announceRisk(risk string) {
	fmt.Fprintf(e.stderr, "\n%s\n", strings.Join(ui.Wrap(risk, 78), "\n"))
}

func (e *env) askToGoOn() bool {
	fmt.Fprint(e.stderr, "Go on? Type yes: ")
	var answer string
	if _, err := fmt.Fscanln(e.stdin, &answer); err != nil {
		fmt.Fprintln(e.stderr)
	}
	return answer == "yes"
}
