package cli

import (
	"bufio"
	"fmt"
	"strings"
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
