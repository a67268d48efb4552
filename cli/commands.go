package cli

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// Commands returns the command tree for generating documentation. Use Main to run a command.
func Commands() *cobra.Command {
	root := newRoot(&env{stdin: strings.NewReader(""), stdout: io.Discard, stderr: io.Discard, now: time.Now})
	root.InitDefaultCompletionCmd()
	return root
}
