package cli

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

// Commands returns the command tree for generating documentation. Use Main to run a command.
func Commands() *cobra.Command {
	root := newRoot(&cmdenv.Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard, Now: time.Now})
	root.InitDefaultCompletionCmd()
	return root
}
