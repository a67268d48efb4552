package isolation

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/testenv"
)

func parseFlags(line string) (*Config, error) {
	c, f := new(Config), pflag.NewFlagSet("", pflag.ContinueOnError)
	c.AddFlags(f)
	return c, f.Parse(strings.Fields(line))
}

func TestFlagsAreChecked(t *testing.T) {
	for line, want := range map[string]string{
		"--isolate --isolate-except tmp,nosuch": `"nosuch" is unknown`,
		"--isolate --shared-path relative":      "absolute",
		"--isolate --shared-path /tmp/":         "--isolate-except tmp",
		"--isolate-except tmp":                  "needs --isolate",
		"--shared-path /run/lock":               "needs --isolate",
		"--job-uids 70000-70009":                "needs --isolate",
		"--isolate --job-uids 70000-70002":      "3 ids for 4 slots",
		"--job-uids 70000":                      "FIRST-LAST",
		"--job-uids 70009-70000":                "FIRST-LAST",
		"--job-uids 0-9":                        "from 1",
		"--job-uids 65000-66000":                "nobody",
	} {
		c, err := parseFlags(line)
		if err == nil {
			err = c.Check(4, nil)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
	if err := new(Config).Check(4, []string{"isolate/tmp=yes"}); err == nil {
		t.Error("an operator's label can claim a protection")
	}
}

func TestUIDsOfOthersAreRefused(t *testing.T) {
	etc := t.TempDir()
	for name, text := range map[string]string{"passwd": "# users\nann:x:1000:1000::/:/bin/sh\n", "group": "staff:x:2000:\n", "subuid": "ann:100000:65536\n"} {
		testenv.Must(t, os.WriteFile(filepath.Join(etc, name), []byte(text), 0o644))
	}
	for r, want := range map[UIDRange]string{
		{990, 1000}: "id 1000 to ann", {2000, 2010}: "id 2000 to staff", {165535, 165540}: "id 165535 to ann", {1001, 1999}: "", {165536, 165540}: "",
	} {
		if err := r.checkUnused(etc); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%v: %v, want %q", r, err, want)
		}
	}
}

func TestOnlyWorkingProtectionsAreChosen(t *testing.T) {
	original := probes
	t.Cleanup(func() { probes = original })
	works := func(context.Context, string) error { return nil }
	probes = map[string]func(context.Context, string) error{
		Tmp: works, User: works, IPC: func(context.Context, string) error { return errors.New("no such namespace") },
	}
	byDefault, defaultWarning := "", "set --isolate"
	if runtime.GOOS == "linux" && os.Geteuid() == 0 {
		byDefault, defaultWarning = "tmp", "no such namespace"
	}
	for _, c := range []struct{ flags, kind, on, warning string }{
		{"", "command", byDefault, defaultWarning},
		{"", "obuilder", "", "set --isolate"},
		{"--isolate=false", "command", "", "set --isolate"},
		{"--isolate", "command", "tmp", "--job-uids is not set"},
		{"--isolate --job-uids 70000-70009", "custom", "tmp user", "no such namespace"},
		{"--isolate --isolate-except ipc,user", "command", "tmp", ""},
		{"--isolate", "docker", "", ""},
	} {
		config, err := parseFlags(c.flags)
		testenv.Must(t, err)
		var log bytes.Buffer
		set, _ := config.Choose(t.Context(), []string{c.kind}, "", hclog.New(&hclog.LoggerOptions{Output: &log}))
		var on []string
		for _, p := range Protections {
			if set[p.Name] {
				on = append(on, p.Name)
			}
		}
		if strings.Join(on, " ") != c.on || !strings.Contains(log.String(), c.warning) || (c.warning == "" && log.Len() > 0) {
			t.Errorf("%+v: on: %q; log: %s", c, on, log.String())
		}
	}
}
