package packages

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli"
)

// ManPages returns a page for each command in the help, by file name: weir-submit.1.
func ManPages(root *cobra.Command, version string, date time.Time) map[string][]byte {
	pages := map[string][]byte{}
	var add func(*cobra.Command)
	add = func(c *cobra.Command) {
		pages[pageName(c)+".1"] = manPage(c, version, date)
		for _, sub := range visibleCommands(c) {
			add(sub)
		}
	}
	add(root)
	return pages
}

func visibleCommands(c *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(c.Commands()), func(c *cobra.Command) bool { return !c.IsAvailableCommand() })
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manPage writes a page with the macros of man(7).
func manPage(c *cobra.Command, version string, date time.Time) []byte {
	var b bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	name := pageName(c)
	line(`.TH %s 1 %s "weir %s" "weir manual"`, escapeRoff(strings.ToUpper(name)), date.UTC().Format(time.DateOnly), escapeRoff(version))
	line(".ad l\n.nh") // no justification, no hyphenation
	line(".SH NAME\n%s \\- %s", escapeRoff(name), escapeRoff(c.Short))
	_, rest, _ := strings.Cut(c.UseLine(), c.CommandPath())
	line(".SH SYNOPSIS\n.B %s\n%s", escapeRoff(c.CommandPath()), escapeRoff(strings.TrimSpace(rest)))
	line(".SH DESCRIPTION")
	text, exitCodes := cli.Description(c)
	writeParagraphs(line, text)
	if subs := visibleCommands(c); len(subs) > 0 {
		line(".SH COMMANDS")
		for _, sub := range subs {
			line(".TP\n.BR %s (1)\n%s", escapeRoff(pageName(sub)), escapeRoff(sub.Short))
		}
	}
	line(".SH OPTIONS")
	for _, s := range cli.FlagSections(c) {
		writeFlagSection(line, s)
	}
	if c.Example != "" {
		line(".SH EXAMPLES\n.nf\n%s\n.fi", escapeRoff(strings.ReplaceAll(strings.TrimPrefix(c.Example, "  "), "\n  ", "\n")))
	}
	if exitCodes != "" {
		line(".SH EXIT STATUS")
		writeParagraphs(line, exitCodes)
	}
	if c.HasParent() {
		line(".SH SEE ALSO\n.BR %s (1)", escapeRoff(pageName(c.Parent())))
	}
	return b.Bytes()
}

func writeParagraphs(line func(string, ...any), text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		line(".PP")
		if strings.Contains(paragraph, "\n ") { // a table
			line(".nf\n%s\n.fi", escapeRoff(paragraph))
		} else {
			line("%s", escapeRoff(paragraph))
		}
	}
}

// writeFlagSection lists flags under their heading, with the texts of the help.
func writeFlagSection(line func(string, ...any), s cli.FlagSection) {
	if s.Title != "Flags" {
		line(".SS %s", escapeRoff(s.Title))
	}
	s.Flags.VisitAll(func(f *pflag.Flag) {
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		if form, usage, ok := strings.Cut(strings.TrimSpace(one.FlagUsages()), "   "); ok {
			line(".TP\n.B %s\n%s", escapeRoff(form), escapeRoff(strings.Join(strings.Fields(usage), " ")))
		}
	})
}

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, `"`, `\(dq`)

// escapeRoff escapes text, including dots that would start a request.
func escapeRoff(text string) string {
	lines := strings.Split(roffEscapes.Replace(text), "\n")
	for i, l := range lines {
		if strings.HasPrefix(l, ".") {
			lines[i] = `\&` + l
		}
	}
	return strings.Join(lines, "\n")
}
