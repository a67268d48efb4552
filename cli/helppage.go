package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/ui"
)

// FlagSection is a heading of a command's help with the flags below it.
type FlagSection struct {
	Title string
	Flags *pflag.FlagSet
}

const sectionsKey = "flag sections"

// everydayTitle is the first heading of a command with many flags.
const everydayTitle = "Everyday flags"

// setFlagSections groups a command's flags in its help. It takes pairs: a title, and the
// space-separated names of the flags below it. A flag that is named twice appears under its first
// title.
func setFlagSections(c *cobra.Command, titlesAndFlags ...string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[sectionsKey] = strings.Join(titlesAndFlags, "\n")
}

// FlagSections lists the flags of a command as its help shows them. Flags without a
// heading come last, and hidden ones are left out.
func FlagSections(c *cobra.Command) (sections []FlagSection) {
	c.InitDefaultHelpFlag()
	c.InitDefaultVersionFlag()
	own := c.LocalFlags()
	inherited := c.InheritedFlags()
	cmdline.PrepareForHelp(own)
	cmdline.PrepareForHelp(inherited)
	own.SortFlags, inherited.SortFlags = false, false
	placed := map[string]bool{"help": true}
	if text := c.Annotations[sectionsKey]; text != "" {
		for pair := range slices.Chunk(strings.Split(text, "\n"), 2) {
			s := FlagSection{pair[0], cmdline.NewFlagSet()}
			for name := range strings.FieldsSeq(pair[1]) {
				if !placed[name] {
					s.Flags.AddFlag(c.Flag(name))
					placed[name] = true
				}
			}
			sections = append(sections, s)
		}
	}
	rest := FlagSection{"Flags", cmdline.NewFlagSet()}
	if len(sections) > 0 {
		rest.Title = "Other flags"
	}
	addRest := func(f *pflag.Flag) {
		if !placed[f.Name] && !f.Hidden {
			rest.Flags.AddFlag(f)
		}
	}
	own.VisitAll(addRest)
	inherited.VisitAll(addRest)
	if len(sections) > 0 && !rest.Flags.HasFlags() {
		sections[len(sections)-1].Flags.AddFlag(c.Flag("help"))
		return sections
	}
	rest.Flags.AddFlag(c.Flag("help"))
	return append(sections, rest)
}

// helpWidth returns the terminal's width, clamped to a readable range, or 80 for a pipe.
func helpWidth(e *cmdenv.Env) int {
	if width := cmdenv.TerminalWidth(e.Stdout); width > 0 {
		return min(max(width, 60), 120)
	}
	return 80
}

// Description splits a command's help text at the section "Exit codes:", which is printed
// separately, after the examples and flags.
func Description(c *cobra.Command) (text, exitCodes string) {
	text = cmp.Or(c.Long, c.Short+".")
	if at := strings.Index(text, "\n\nExit codes:"); at >= 0 {
		return text[:at], strings.TrimSpace(text[at:])
	}
	return text, ""
}

const positionKey = "help position"

// setHelpPosition sets a command's position within its group in the help. Commands without a
// position come last, sorted by name.
func setHelpPosition(c *cobra.Command, position int) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[positionKey] = fmt.Sprintf("%02d", position)
}

func compareHelpPositions(a, b *cobra.Command) int {
	return cmp.Compare(cmp.Or(a.Annotations[positionKey], "last"), cmp.Or(b.Annotations[positionKey], "last"))
}

// printHelp prints a command's help.
func printHelp(w io.Writer, c *cobra.Command, width int) {
	text, exitCodes := Description(c)
	fmt.Fprintf(w, "%s\n\nUsage:\n", wrapParagraphs(text, width))
	group := c.HasAvailableSubCommands()
	if !group || strings.Contains(c.Use, " ") {
		fmt.Fprintf(w, "  %s\n", c.UseLine())
	}
	if group {
		fmt.Fprintf(w, "  %s COMMAND\n", c.CommandPath())
	}
	if c.Example != "" {
		fmt.Fprintf(w, "\nExamples:\n%s\n", c.Example)
	}
	if group {
		for _, g := range c.Groups() {
			printCommands(w, c, g.Title, g.ID, width)
		}
		printCommands(w, c, "Commands:", "", width)
	}
	for _, s := range FlagSections(c) {
		fmt.Fprintf(w, "\n%s:\n%s", s.Title, s.Flags.FlagUsagesWrapped(width))
	}
	if exitCodes != "" {
		fmt.Fprintf(w, "\n%s\n", wrapParagraphs(exitCodes, width))
	}
	if group {
		fmt.Fprintf(w, "\n`%s COMMAND --help` says more about a command.\n", c.CommandPath())
	}
}

func printCommands(w io.Writer, c *cobra.Command, title, group string, width int) {
	for _, sub := range slices.SortedStableFunc(slices.Values(c.Commands()), compareHelpPositions) {
		if sub.GroupID != group || (!sub.IsAvailableCommand() && sub.Name() != "help") {
			continue
		}
		if title != "" {
			fmt.Fprintf(w, "\n%s\n", title)
			title = ""
		}
		indent := sub.NamePadding() + 4
		text := strings.Join(ui.Wrap(sub.Short, width-indent), "\n"+strings.Repeat(" ", indent))
		fmt.Fprintf(w, "  %-*s%s\n", indent-2, sub.Name(), text)
	}
}

// wrapParagraphs wraps each paragraph of text at width. It leaves paragraphs with indented lines
// unchanged, because they are tables or lists.
func wrapParagraphs(text string, width int) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		if strings.HasPrefix(p, " ") || strings.Contains(p, "\n ") {
			continue
		}
		paragraphs[i] = strings.Join(ui.Wrap(p, width), "\n")
	}
	return strings.Join(paragraphs, "\n\n")
}
