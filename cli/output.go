package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/ui"
)

// addOutputFlag gives a command -o; answers are the messages that it prints as JSON.
func (e *env) addOutputFlag(c *cobra.Command, answers ...proto.Message) {
	c.Flags().StringVarP(&e.output, "output", "o", "text", "`format`: text, json=v2, or json (an older form)")
	_ = c.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"text", "json=v2", "json"}, cobra.ShellCompDirectiveNoFileComp))
	e.jsonOutputs = append(e.jsonOutputs, jsonOutput{c, answers})
}

// jsonOutput lists the messages that a command prints as JSON. Without messages, the command has
// its own format.
type jsonOutput struct {
	command  *cobra.Command
	messages []proto.Message
}

// textPrinter returns the printer for human-readable output. Columns are shortened only on a terminal.
func (e *env) textPrinter() ui.Text {
	width := terminalWidth(e.stdout)
	return ui.Text{W: e.stdout, Now: e.now(), Whole: width == 0, Width: width}
}

// outputPrinter renders answers in the format of -o.
func (e *env) outputPrinter() (ui.Printer, error) {
	switch e.output {
	case "", "text":
		return e.textPrinter(), nil
	case "json":
		return ui.JSON{W: e.stdout}, nil
	case "json=v2":
		return ui.Document{W: e.stdout}, nil
	}
	return nil, e.unknownOutput()
}

func (e *env) unknownOutput() error {
	return usageError("unknown output %q: use text or json=v2", e.output)
}

// printReply prints a reply, or returns err if the call failed.
func printReply(out ui.Printer, m proto.Message, err error, text func(*ui.Table)) error {
	if err != nil {
		return err
	}
	return out.Print(m, text)
}

// printStatus prints a message on standard error.
func (e *env) printStatus(format string, args ...any) {
	e.progress.writeAbove(e.stderr, fmt.Sprintf("weir: "+format+"\n", args...))
}

func (e *env) printNotice(line string) { e.printStatus("%s", line) }

// reportSuccess reports a change on standard error if it succeeded.
func (e *env) reportSuccess(err error, format string, args ...any) error {
	if err == nil {
		e.printStatus(format, args...)
	}
	return err
}

func addQuietFlag(c *cobra.Command, quiet *bool) {
	c.Flags().BoolVarP(quiet, "quiet", "q", false, "print only names, one a line")
}

// printNames prints names for scripts to loop over.
func printNames[T interface{ GetName() string }](t *ui.Table, list []T) {
	for _, item := range list {
		t.Line("%s", item.GetName())
	}
}

// terminalWidth is 0 if the output is not a terminal.
func terminalWidth(w io.Writer) int {
	out, ok := w.(*os.File)
	if !ok || !term.IsTerminal(out.Fd()) {
		return 0
	}
	width, _, err := term.GetSize(out.Fd())
	if err != nil || width <= 0 {
		return 80
	}
	return width
}
