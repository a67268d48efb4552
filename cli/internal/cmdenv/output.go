package cmdenv

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"os"
	"strings"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
)

// AddOutputFlag adds the flag -o to a command. answers lists the message types that the command
// prints as JSON.
func (e *Env) AddOutputFlag(c *cobra.Command, answers ...proto.Message) {
	c.Flags().StringVarP(&e.Output, "output", "o", "text", "`format`: text, json=v2, or json (an older form)")
	_ = c.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"text", "json=v2", "json"}, cobra.ShellCompDirectiveNoFileComp))
	e.JSONOutputs = append(e.JSONOutputs, jsonOutput{c, answers})
}

// jsonOutput lists the messages that a command prints as JSON. Without messages, the command has
// its own format.
type jsonOutput struct {
	Command  *cobra.Command
	Messages []proto.Message
}

// TextPrinter returns the printer for human-readable output. Columns are shortened only on a terminal.
func (e *Env) TextPrinter() ui.Text {
	width := TerminalWidth(e.Stdout)
	return ui.Text{W: e.Stdout, Now: e.Now(), Whole: width == 0, Width: width}
}

// OutputPrinter renders answers in the format of -o.
func (e *Env) OutputPrinter() (ui.Printer, error) {
	switch e.Output {
	case "", "text":
		return e.TextPrinter(), nil
	case "json":
		return ui.JSON{W: e.Stdout}, nil
	case "json=v2":
		return ui.Document{W: e.Stdout}, nil
	}
	return nil, e.unknownOutput()
}

// WithClientAndPrinter is like WithClient, for commands that print an answer. It checks -o before it connects.
func (e *Env) WithClientAndPrinter(f func(*client.Client, ui.Printer) error) error {
	out, err := e.OutputPrinter()
	if err != nil {
		return err
	}
	return e.WithClient(func(cl *client.Client) error { return f(cl, out) })
}

func (e *Env) unknownOutput() error {
	return UsageError("unknown output %q: use text or json=v2", e.Output)
}

// PrintReply prints a reply, or returns err if the call failed.
func PrintReply(out ui.Printer, m proto.Message, err error, text func(*ui.Table)) error {
	if err != nil {
		return err
	}
	return out.Print(m, text)
}

// PrintStatus prints a message on standard error.
func (e *Env) PrintStatus(format string, args ...any) {
	e.progress.writeAbove(e.Stderr, e.formatMessage(fmt.Sprintf("weir: "+format+"\n", args...)))
}

// PrintFailure prints the error with which the command ends, like PrintError, and wraps it to the
// terminal's width if FitsTerminal is set.
func (e *Env) PrintFailure(err error) {
	var text strings.Builder
	PrintError(&text, err)
	fmt.Fprint(e.Stderr, e.formatMessage(text.String()))
}

func (e *Env) formatMessage(message string) string {
	if e.FitsTerminal {
		message = ui.WrapMessage(message, cmp.Or(TerminalWidth(e.Stderr), math.MaxInt))
	}
	return ui.EscapeRunnerCommands(message)
}

// messageWidth is the number of columns at which PrintWrapped wraps.
const messageWidth = 80

// PrintWrapped is PrintStatus for a message that may be long. Its lines fit 80 columns, also in a pipe.
func (e *Env) PrintWrapped(format string, args ...any) {
	e.progress.writeAbove(e.Stderr, ui.EscapeRunnerCommands(ui.WrapMessage(fmt.Sprintf("weir: "+format, args...), messageWidth))+"\n")
}

// PrintNotice calls PrintStatus. Its signature fits client.Options.Notice.
func (e *Env) PrintNotice(line string) { e.PrintStatus("%s", line) }

// ReportSuccess reports a change on standard error if it succeeded.
func (e *Env) ReportSuccess(err error, format string, args ...any) error {
	if err == nil {
		e.PrintStatus(format, args...)
	}
	return err
}

func AddQuietFlag(c *cobra.Command, quiet *bool) {
	c.Flags().BoolVarP(quiet, "quiet", "q", false, "print only names, one a line")
}

// PrintNames prints names for scripts to loop over.
func PrintNames[T interface{ GetName() string }](t *ui.Table, list []T) {
	for _, item := range list {
		t.Line("%s", item.GetName())
	}
}

// TerminalWidth returns the width of the terminal w, or 0 if w is not a terminal.
func TerminalWidth(w io.Writer) int {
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
