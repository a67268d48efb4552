package cli

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// Commands returns the command tree for generating documentation. Use Main to run a command.
func Commands() *cobra.Command {
	root := newRoot(&Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard, Now: time.Now})
	root.InitDefaultCompletionCmd()
	return root
}
