//go:build linux

package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/watchdog"
)

func TestMain(m *testing.M) {
	supervise.Main()
	watchdog.Main()
	testenv.LeaveCI()
	os.Exit(m.Run())
}

func run(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut bytes.Buffer
	code = Main(t.Context(), args, strings.NewReader(""), &out, &errOut)
	return code, out.String(), errOut.String()
}

func TestWrongCommandLines(t *testing.T) {
	t.Setenv(cmdenv.CapabilityEnv, "")
	for _, c := range []struct{ args, says string }{
		{"jobs --nonsense", "see `weir jobs --help`"},
		{"jobs", "no capability: give --connect FILE"},
		{"jobs --state weird --connect x", "use one of queued, back-off, running"},
		{"jobs --state faild --connect x", "worker-error,\nunrunnable\nDid you mean failed?"},
		{"jobs -o xml --connect x", "use text or json"},
		{"job show abc", "is not a job id"},
		{"submit --pool p --commit c -- true", "--commit needs --repo"},
		{"submit --pool p --no-history -- true", "--no-history needs --repo"},
		{"submit --pool p --no-submodules -- true", "--no-submodules needs --repo"},
		{"submit --pool p --repo https://x/y -- true", "--repo needs --commit"},
		{"submit --pool p --env NO-VALUE -- true", "want NAME=VALUE"},
		{"submit --pool p --detach --cancel-on-disconnect -- true", "nobody stays connected"},
		{"submit --pool p -o json -- true", "want --detach"},
		{"submit --pool p --label os -- true", "want NAME=VALUE"},
		{"submit --pool p --timeout 500us -- true", "want at least 1s"},
		{"submit --pool p -- cat caf\xe9.txt", `"caf\xe9.txt" is not UTF-8`},
		{"logs -f 1 --retry-for -1s", "--retry-for -1s is negative"},
		{"raft add x n2:7070 --connect x", `required flag(s) "name" not set`},
		{"cap create king", "use admin, operator, worker, submit, read or backup"},
		{"server --data-dir " + t.TempDir(), "--tls-dir is missing"},
		{"worker --state-dir " + t.TempDir(), "--connect"},
		{"jobs --http-proxy socks5://p:1080 --connect x", "--http-proxy: a proxy with socks5:// is not supported"},
	} {
		code, _, said := run(t, strings.Fields(c.args)...)
		if code != cmdenv.ExitUsage || !strings.Contains(said, c.says) {
			t.Errorf("weir %s: exit code %d, said %q; want %d and %q", c.args, code, said, cmdenv.ExitUsage, c.says)
		}
	}
}

// Every command's help fits in 80 columns, and a command with many flags shows them in groups.
func TestHelpOfEveryCommand(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" {
			t.Errorf("%s has no short help", c.CommandPath())
		}
		var help bytes.Buffer
		printHelp(&help, c, 80)
		for line := range strings.Lines(help.String()) {
			line = strings.TrimSuffix(line, "\n")
			if utf8.RuneCountInString(line) > 80 {
				t.Errorf("%s: a line of more than 80 characters: %s", c.CommandPath(), line)
			}
			if strings.Contains(line, "[=true|false]") {
				t.Errorf("%s: a switch is listed with values: %s", c.CommandPath(), line)
			}
		}
		for _, s := range FlagSections(c) {
			n := 0
			s.Flags.VisitAll(func(*pflag.Flag) { n++ })
			if n > 12 && !c.Hidden {
				t.Errorf("%s: %d flags under %q: give them headings with setFlagSections", c.CommandPath(), n, s.Title)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(Commands())
}

func TestExitCodes(t *testing.T) {
	outcome := func(k pb.OutcomeKind) error { return cmdenv.OutcomeError(&pb.Outcome{Kind: k}) }
	for _, c := range []struct {
		err  error
		want int
	}{
		{nil, cmdenv.ExitOK},
		{outcome(pb.OutcomeKind_OUTCOME_SUCCEEDED), cmdenv.ExitOK},
		{outcome(pb.OutcomeKind_OUTCOME_FAILED), cmdenv.ExitBuildFailed},
		{outcome(pb.OutcomeKind_OUTCOME_TIMED_OUT), cmdenv.ExitBuildFailed},
		{outcome(pb.OutcomeKind_OUTCOME_CANCELLED), cmdenv.ExitCancelled},
		{outcome(pb.OutcomeKind_OUTCOME_LOST), cmdenv.ExitLost},
		{outcome(pb.OutcomeKind_OUTCOME_WORKER_ERROR), cmdenv.ExitLost},
		{cmdenv.UsageError("no"), cmdenv.ExitUsage},
		{fmt.Errorf("list: %w", &client.UnavailableError{Cause: errors.New("x")}), cmdenv.ExitUnreachable},
		{errors.New("disk"), cmdenv.ExitInternal},
	} {
		if got := cmdenv.ExitCode(c.err); got != c.want {
			t.Errorf("%v: exit code %d, want %d", c.err, got, c.want)
		}
	}
}

func TestTLSCommands(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tls")
	if code, _, said := run(t, "tls", "ca", "create", "--dir", dir); code != cmdenv.ExitOK {
		t.Fatalf("tls ca create: %d, %s", code, said)
	}
	if code, _, said := run(t, "tls", "cert", "create", "--dir", dir, "--name", "n1", "--host", "127.0.0.1"); code != cmdenv.ExitOK {
		t.Fatalf("tls cert create: %d, %s", code, said)
	}
	for file, mode := range map[string]os.FileMode{
		tlsdir.CAKeyFile:                        0o600,
		tlsdir.GossipFile:                       0o600,
		filepath.Join("n1", tlsdir.NodeKeyFile): 0o600,
		filepath.Join("n1", tlsdir.NodeFile):    0o644,
		filepath.Join("n1", tlsdir.CAFile):      0o644,
	} {
		info, err := os.Stat(filepath.Join(dir, file))
		if err != nil || info.Mode().Perm() != mode {
			t.Errorf("%s: %v, %v; want mode %o", file, info, err, mode)
		}
	}
	if code, _, said := run(t, "tls", "ca", "create", "--dir", dir); code != cmdenv.ExitUsage || !strings.Contains(said, "choose another directory") {
		t.Errorf("a second CA beside the first: %d, %s", code, said)
	}
}

// The help lists related flags together, with the required flags first.
func TestHelpHasFlagsInTheirOrder(t *testing.T) {
	code, help, _ := run(t, "server", "--help")
	at := -1
	for _, flag := range []string{"--data-dir", "--tls-dir", "--listen", "--bootstrap-expect", "--join", "--log-level"} {
		next := strings.Index(help, "\n      "+flag+" ")
		if code != cmdenv.ExitOK || next <= at {
			t.Errorf("%s is not after the flag before it:\n%s", flag, help)
		}
		at = next
	}
}
