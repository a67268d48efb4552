//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
)

func TestEveryFlagReadsUsualSpellingsAndWarns(t *testing.T) {
	twoValues := map[string][2]string{
		"string": {"secret-1", "secret-2"}, "bool": {"yes", "off"}, "on|off": {"yes", "false"}, "duration": {"7d", "1.5d"},
		"size": {"20GB", "1.5G"}, "int": {"1", " 2"}, "stringSlice": {"a, b", "c"}, "intSlice": {"1, 2", "3"}, "durationSlice": {"1d, 2s", "3s"},
	}
	var warnings strings.Builder
	root, tried := Commands(), map[*pflag.Flag]bool{}
	cmdline.CheckAllValues(root, &warnings)
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			values, known := twoValues[f.Value.Type()]
			if !known || tried[f] {
				return
			}
			tried[f] = true
			for i, text := range []string{values[0], values[0], values[1]} {
				warnings.Reset()
				if err := f.Value.Set(text); err != nil {
					t.Errorf("%s --%s %s: %v", c.CommandPath(), f.Name, text, err)
				}
				said := warnings.String()
				if strings.Contains(said, "--"+f.Name) != (i == 2 && !cmdline.IsRepeatable(f.Value)) ||
					strings.Contains(said, "secret-1") || strings.Contains(said, "secret-2") {
					t.Errorf("%s --%s: value %d gives the warning %q", c.CommandPath(), f.Name, i+1, said)
				}
			}
		})
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(root)
	if len(tried) < 100 {
		t.Errorf("only %d flags were tried", len(tried))
	}
}

func TestCommandLineValues(t *testing.T) {
	for line, want := range map[string]string{
		"status --connect a --connect b":                  "warning: --connect",
		"worker --step-memory 4096":                       "as in 4096MiB",
		"worker --dockerfile-memory 4KiB":                 "at least 6MiB",
		"obuilder build x --memory 512":                   "as in 512MiB",
		"worker --slots x":                                "is not a number",
		"job rerun --exit-code 1,x":                       `"x" is not a number`,
		"submit --pool p --image i --pull always -- make": "would become the command",
		"server --gossip=maybe":                           "write true",
	} {
		if code, _, said := run(t, strings.Fields(line)...); code != cmdenv.ExitUsage || !strings.Contains(said, want) {
			t.Errorf("weir %s ends with %d and says %q, want %q", line, code, said, want)
		}
	}
	if _, help, _ := run(t, "submit", "--help"); strings.Contains(help, "(default 0s)") || strings.Contains(help, "(default [])") {
		t.Errorf("the help shows empty defaults:\n%s", help)
	}
}
