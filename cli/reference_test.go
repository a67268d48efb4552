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

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit"
	"github.com/weirbuild/weir/internal/testenv"
)

const referencePage = "../docs/reference/cli.md"

var updateReference = flag.Bool("update-reference", false, "rewrite "+referencePage)

const referenceIntroduction = `# Commands, exit codes and configuration keys

This page is generated from the program. It lists all [commands](#commands), their [exit codes](#exit-codes),
the [keys of .weir.yaml](#keys-of-weiryaml), and the [keys of configuration files](#configuration-keys). Each
command's help and man page have all its flags, with examples. [A pool's settings](limits.md#settings-of-a-pool)
have their own table.
`

const exitCodesIntroduction = `
## Exit codes

All commands use the same codes, except [weir exec and weir shell](../exec.md#pipes-and-terminals), and a build with
[--pass-exit-code](../ci.md#exit-codes):

| exit code | meaning |
|---|---|
`

const exitCodesRemarks = "\nAn invalid value gives exit code 4 instead of 2 if the cluster is what rejects it, as with\n" +
	"`--priority 101`. Only `weir logs` exits with 8. `weir submit` warns of an incomplete log, and exits\n" +
	"with the build's result.\n"

const projectKeysIntroduction = "\n## Keys of .weir.yaml\n\n" +
	"[`.weir.yaml`](../files.md#project-settings-weiryaml) holds a project's settings for `weir run`, `weir exec` and\n" +
	"`weir shell`. A key means the same as the flag of that name. If a flag can be repeated, its key takes a list.\n" +
	"The keys for commands are ignored by Dockerfile, OBuilder and custom jobs.\n\n" +
	"| key | value | for | meaning |\n|---|---|---|---|\n"

const projectKeysRemarks = "\nUnlike the flag, the key `env` cannot pass on your own variables. It also takes lines of the form\n" +
	"`NAME: VALUE`. The key `download` names a directory in the working tree, relative to the file.\n"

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
	describeExitCodes(page)
	describeProjectKeys(page)
	describeConfigurationKeys(page, flagRows)
}

func describeExitCodes(page *strings.Builder) {
	page.WriteString(exitCodesIntroduction)
	for line := range strings.Lines(cmdenv.ExitHelp) {
		if code, meaning, ok := strings.Cut(strings.TrimSpace(line), "  "); ok {
			fmt.Fprintf(page, "| %s | %s |\n", code, meaning)
		}
	}
	page.WriteString(exitCodesRemarks)
}

func describeProjectKeys(page *strings.Builder) {
	page.WriteString(projectKeysIntroduction)
	forAnyJob := submit.ProjectKeysForAnyJob()
	submit.ProjectKeys().VisitAll(func(key *pflag.Flag) {
		jobs := "commands"
		if forAnyJob.Lookup(key.Name) != nil {
			jobs = "all jobs"
		}
		value, usage := pflag.UnquoteUsage(key)
		if key.Value.Type() == "bool" {
			value = "true or false"
		}
		fmt.Fprintf(page, "| `%s` | %s | %s | %s |\n", key.Name, escapeMarkdown.Replace(value), jobs, escapeMarkdown.Replace(usage))
	})
	page.WriteString(projectKeysRemarks)
}

// describeConfigurationKeys writes a table for each daemon. A row that daemons share appears only in the first.
func describeConfigurationKeys(page *strings.Builder, flagRows map[string][]flagRow) {
	page.WriteString("\n## Configuration keys\n\nA key of a [configuration file](../configuration.md) is a flag without its dashes.\n")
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
