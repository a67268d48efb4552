//go:build linux

package cli

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/testenv"
)

const referencePage = "../docs/reference/cli.md"

var updateReference = flag.Bool("update-reference", false, "rewrite "+referencePage)

const referenceIntroduction = `# Commands and configuration keys

This page is generated from the program. Each command's help also has its description, examples and exit codes.
The flags of a node and of a worker, without the dashes, are the keys of their [configuration files](../configuration.md).
`

var (
	escapeMarkdown = strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "[", `\[`, "\n", " ")
	// defaultColumn matches the column of defaults, which is not compared because some defaults
	// depend on the machine or the user.
	defaultColumn = regexp.MustCompile("(?m) \\| (`[^`\n]*`)? \\|$")
)

func TestCommandReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString(referenceIntroduction)
	describeCommands(&page, Commands())
	if *updateReference {
		testenv.Must(t, os.WriteFile(referencePage, []byte(page.String()), 0o644))
	}
	stored, err := os.ReadFile(referencePage)
	testenv.Must(t, err)
	if defaultColumn.ReplaceAllString(string(stored), "") != defaultColumn.ReplaceAllString(page.String(), "") {
		t.Errorf("%s is out of date: run go test ./cli -run CommandReference -update-reference", referencePage)
	}
}

const flagTableHeader = "\n| flag | meaning | default |\n|---|---|---|\n"

// minSharingCommands is how many commands must have the same flag for it to be described only once.
const minSharingCommands = 3

// flagRow is a flag's line in a table.
type flagRow struct{ name, text string }

// listCommands returns all visible commands below a parent, each before its own subcommands.
func listCommands(parent *cobra.Command) (all []*cobra.Command) {
	for _, c := range parent.Commands() {
		if c.IsAvailableCommand() {
			all = append(append(all, c), listCommands(c)...)
		}
	}
	return all
}

func listFlagRows(c *cobra.Command) (rows []flagRow) {
	if c.HasAvailableSubCommands() && !strings.Contains(c.Use, " ") {
		return nil
	}
	for _, section := range FlagSections(c) {
		section.Flags.VisitAll(func(f *pflag.Flag) {
			if f.Name == "help" {
				return
			}
			value, usage := pflag.UnquoteUsage(f)
			name := strings.ReplaceAll(strings.TrimSpace("--"+f.Name+" "+value), "|", `\|`)
			rows = append(rows, flagRow{f.Name, fmt.Sprintf("| `%s` | %s | %s |\n", name, escapeMarkdown.Replace(usage), referenceDefault(f))})
		})
	}
	return rows
}

// findSharedRows returns the table rows of the flags that many commands have, by flag name. If a
// flag has several descriptions, it takes the most common.
func findSharedRows(commands []*cobra.Command) map[string]flagRow {
	uses, shared := map[flagRow]int{}, map[string]flagRow{}
	for _, c := range commands {
		for _, row := range listFlagRows(c) {
			uses[row]++
			if uses[row] >= minSharingCommands && uses[row] > uses[shared[row.name]] {
				shared[row.name] = row
			}
		}
	}
	return shared
}

func describeCommands(page *strings.Builder, root *cobra.Command) {
	commands := listCommands(root)
	shared := findSharedRows(commands)
	page.WriteString("\n## Shared flags\n\nEach command below names those of these flags that it takes.\n" + flagTableHeader)
	for _, name := range slices.Sorted(maps.Keys(shared)) {
		page.WriteString(shared[name].text)
	}
	for _, c := range commands {
		fmt.Fprintf(page, "\n## %s\n\n%s.\n", escapeMarkdown.Replace(c.Parent().CommandPath()+" "+c.Use), escapeMarkdown.Replace(c.Short))
		header := flagTableHeader
		var names []string
		for _, row := range listFlagRows(c) {
			if shared[row.name] == row {
				names = append(names, "`--"+row.name+"`")
				continue
			}
			page.WriteString(header + row.text)
			header = ""
		}
		if len(names) > 0 {
			fmt.Fprintf(page, "\n[Shared flags](#shared-flags): %s.\n", strings.Join(names, ", "))
		}
	}
}

func referenceDefault(f *pflag.Flag) string {
	if f.Name == "slots" && strings.Contains(f.Usage, "most jobs take one") {
		return "`one for each CPU`"
	}
	switch f.DefValue {
	case "", "0", "0s", "false", "[]":
		return ""
	}
	return "`" + f.DefValue + "`"
}
