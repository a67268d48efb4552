//go:build linux

package cli

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const referencePage = "../docs/reference/cli.md"

var updateReference = flag.Bool("update-reference", false, "rewrite "+referencePage)

const referenceIntroduction = `# Commands and configuration keys

This page is generated from the program. Each command's help also has its description, examples and exit codes.
The flags of a node and of a worker, without the dashes, are the keys of their [configuration files](../configuration.md).
`

var (
	escapeMarkdown = strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "[", `\[`, "\n", " ")
	// Some defaults depend on the machine or the user, so they are not compared.
	defaultColumn = regexp.MustCompile("(?m) \\| (`[^`\n]*`)? \\|$")
)

func TestCommandReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString(referenceIntroduction)
	describeCommands(&page, Commands())
	if *updateReference {
		if err := os.WriteFile(referencePage, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	if defaultColumn.ReplaceAllString(string(stored), "") != defaultColumn.ReplaceAllString(page.String(), "") {
		t.Errorf("%s is out of date: run go test ./cli -run CommandReference -update-reference", referencePage)
	}
}

func describeCommands(page *strings.Builder, parent *cobra.Command) {
	for _, c := range parent.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		fmt.Fprintf(page, "\n## %s\n\n%s.\n", escapeMarkdown.Replace(parent.CommandPath()+" "+c.Use), escapeMarkdown.Replace(c.Short))
		header := "\n| flag | meaning | default |\n|---|---|---|\n"
		for _, section := range FlagSections(c) {
			section.Flags.VisitAll(func(f *pflag.Flag) {
				if f.Name == "help" || c.HasAvailableSubCommands() && !strings.Contains(c.Use, " ") {
					return
				}
				value, usage := pflag.UnquoteUsage(f)
				name := strings.ReplaceAll(strings.TrimSpace("--"+f.Name+" "+value), "|", `\|`)
				fmt.Fprintf(page, "%s| `%s` | %s | %s |\n", header, name, escapeMarkdown.Replace(usage), referenceDefault(f))
				header = ""
			})
		}
		describeCommands(page, c)
	}
}

func referenceDefault(f *pflag.Flag) string {
	if f.Name == "slots" && strings.Contains(f.Usage, "most jobs take one") {
		return "`one for each processor`"
	}
	switch f.DefValue {
	case "", "0", "0s", "false", "[]":
		return ""
	}
	return "`" + f.DefValue + "`"
}
