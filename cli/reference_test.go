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

	"github.com/weirbuild/weir/internal/testenv"
)

const referencePage = "../docs/reference/cli.md"

var updateReference = flag.Bool("update-reference", false, "rewrite "+referencePage)

const referenceIntroduction = `# Commands and configuration keys

This page is generated from the program. It lists all commands, and the keys of
[configuration files](../configuration.md). Each command's help and man page have all its flags, with examples and
exit codes. [A pool's settings](limits.md#settings-of-a-pool) have their own table.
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
		t.Errorf("%s is out of date: run WEIR_TEST_SLOW=1 go test ./cli -run CommandReference -update-reference", referencePage)
	}
}

const flagTableHeader = "\n| flag | meaning | default |\n|---|---|---|\n"

// daemons are the commands whose flags the page lists, because they are configuration keys.
var daemons = []string{"weir server", "weir worker", "weir web", "weir snapshot agent", "weir ocluster serve"}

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
	for _, section := range FlagSections(c) {
		section.Flags.VisitAll(func(f *pflag.Flag) {
			if f.Name == "help" || f.Name == "config" {
				return
			}
			value, usage := pflag.UnquoteUsage(f)
			name := strings.ReplaceAll(strings.TrimSpace("--"+f.Name+" "+value), "|", `\|`)
			rows = append(rows, flagRow{f.Name, fmt.Sprintf("| `%s` | %s | %s |\n", name, escapeMarkdown.Replace(usage), referenceDefault(f))})
		})
	}
	return rows
}

func describeCommands(page *strings.Builder, root *cobra.Command) {
	page.WriteString("\n## Commands\n\n| command | purpose |\n|---|---|\n")
	flagRows := map[string][]flagRow{}
	for _, c := range listCommands(root) {
		if c.HasAvailableSubCommands() && !strings.Contains(c.Use, " ") {
			continue // it only groups other commands
		}
		fmt.Fprintf(page, "| %s | %s |\n", escapeMarkdown.Replace(c.Parent().CommandPath()+" "+c.Use), escapeMarkdown.Replace(c.Short))
		flagRows[c.CommandPath()] = listFlagRows(c)
	}
	describeConfigurationKeys(page, flagRows)
}

// describeConfigurationKeys writes a table for each daemon. A row that daemons share appears only in the first.
func describeConfigurationKeys(page *strings.Builder, flagRows map[string][]flagRow) {
	page.WriteString("\n## Configuration keys\n\nA key is a flag without its dashes.\n")
	firstDaemon := map[flagRow]string{}
	for _, daemon := range daemons {
		fmt.Fprintf(page, "\n### %s\n%s", daemon, flagTableHeader)
		var links []string
		for _, row := range flagRows[daemon] {
			if first, ok := firstDaemon[row]; ok {
				links = append(links, fmt.Sprintf("[`--%s`](#%s)", row.name, strings.ReplaceAll(first, " ", "-")))
				continue
			}
			firstDaemon[row] = daemon
			page.WriteString(row.text)
		}
		if len(links) > 0 {
			fmt.Fprintf(page, "\nAs above: %s.\n", strings.Join(links, ", "))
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
