//go:build linux

package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/kinds"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/engines"
)

// Every row in the manual's table of limits matches the code.
func TestLimitsAreDocumented(t *testing.T) {
	worker := workerd.Default()
	rows := [][3]string{
		{"spec of a job, encoded", sizeOf(fsm.MaxSpecBytes), ""},
		{"a job's command", fmt.Sprintf("%s arguments, %s", number(kinds.MaxArgs), sizeOf(kinds.MaxArgBytes)), ""},
		{"a job's environment", fmt.Sprintf("%s variables, %s", number(kinds.MaxEnv), sizeOf(kinds.MaxEnvBytes)), ""},
		{"a job's services; ports and files of one service", fmt.Sprintf("%d; %d; %d", kinds.MaxServices, kinds.MaxServicePorts, kinds.MaxServiceFiles), ""},
		{"a job's secrets, encrypted", fmt.Sprintf("%d, %s", seal.MaxSecrets, sizeOf(seal.MaxBytes)), ""},
		{"a job's directory; its repository's URL", fmt.Sprintf("%s bytes, %s bytes", number(kinds.MaxDir), number(gitaddress.MaxLength)), ""},
		{"a Dockerfile's build arguments; names to push; platforms; caches to import",
			fmt.Sprintf("%d, %s; %d; %d; %d", kinds.MaxEnv, sizeOf(kinds.MaxEnvBytes), kinds.MaxPushes, kinds.MaxPlatforms, kinds.MaxCaches), ""},
		{"a job's patterns of artifacts; inputs; caches", fmt.Sprintf("%d, each %s bytes; %d; %d, each %d bytes",
			kinds.MaxPatterns, number(kinds.MaxPatternBytes), fsm.MaxInputs, kinds.MaxCacheDirs, kinds.MaxCacheDirName), ""},
		{"commits of a job", number(gitaddress.MaxCommits), ""},
		{"labels of a job or a worker", number(fsm.MaxLabels), ""},
		{"slots of a job or a worker", number(fsm.MaxSlots), ""},
		{"running time of an attempt, if the pool sets no limit", inWords(scheduler.MaxTimeLimit.Milliseconds()), "`weir submit --timeout`"},
		{"time for which a failed job's directory is kept", inWords(kinds.MaxKeepFailed.Milliseconds()), "`weir submit --keep-failed`"},
		{"log of an attempt, if the pool sets no limit", sizeOf(scheduler.MaxLogLimit), "`weir submit --log-limit`"},
		{"extra shells and commands in a running job; time that a command waits for a disconnected client; the same after Ctrl-Z",
			fmt.Sprintf("16; %.0f minutes; %.0f hour", console.AwayLimit.Minutes(), console.SuspendedLimit.Hours()), ""},
		{"a client's own limits, for all pools or one pool", "the pool's limits", "`weir client set-limits`"},
		{"running jobs with the same concurrency key in a pool", "set by the jobs, at most " + number(fsm.MaxConcurrency), "`weir submit --concurrency`"},
		{"lifetime of a request key", inWords(fsm.KeyWindow) + ", renewed while its job is unfinished", ""},
		{"request keys of a client", number(fsm.MaxKeys), ""},
		{"build logs on a node", sizeOf(int64(scheduler.Default().LogBudget)), "`weir server --log-budget`"},
		{"pieces that one client stores in a pool (an upload takes four pieces, plus one for each 4 MiB)", number(fsm.MaxStoredPieces), ""},
		{"artifacts, uploaded directories and saved caches on a node", "a quarter of the disk", "`weir server --files-budget`"},
		{"logs on a worker that the cluster does not have yet", sizeOf(worker.SpoolLimit), "`weir worker --spool-limit`"},
		{"idle caches of jobs on a worker", "none", "`weir worker --cache-limit`"},
		{"git clones on a worker", sizeOf(worker.GitCacheLimit), "`weir worker --git-cache-limit`"},
		{"CPUs, memory and processes of a command, or of a step of an OBuilder spec (see below)", "all, all, " + number(engines.DefaultPIDs),
			"`weir worker --step-cpus`, `--step-memory`, `--step-pids`; `weir submit --cpu`, `--memory`, `--pids`"},
		{"free disk space that a worker needs to start jobs", sizeOf(worker.MinFree), "`weir worker --min-free`"},
		{"gRPC message; command in the Raft log", fmt.Sprintf("%s; %s", sizeOf(scheduler.MaxMessage), sizeOf(raftnode.MaxCommand)), ""},
		{"pools, clients, capabilities", fmt.Sprintf("%s, %s, %s", number(fsm.MaxPools), number(fsm.MaxClients), number(fsm.MaxCapability)), ""},
		{"logins of a rule, and of the cluster; values in a rule; issuers; keys of an issuer", fmt.Sprintf("%s, %s; %d; %d; %s",
			number(fsm.MaxLoginsPerRule), number(fsm.MaxLogins), fsm.MaxTrustValues, fsm.MaxIssuers, sizeOf(fsm.MaxIssuerKeyBytes)), ""},
		{"clients that share their jobs with one client", number(fsm.MaxSharedClients), ""},
		{"GitHub's event file, the record of a CI job's steps, and `.git/weir-written`", sizeOf(osfile.MaxListBytes) + " each", ""},
		{"workers of a pool", number(fsm.MaxWorkers), ""},
		{"caches that a pool remembers", number(fsm.MaxHints) + " pairs of worker and hint", ""},
		{"output of an attempt; message about its end", fmt.Sprintf("%s, %s", sizeOf(longoutput.MaxBytes), sizeOf(fsm.MaxReasonLen)), ""},
	}
	section, settings, _ := strings.Cut(document(t, "../docs/reference/limits.md"), "\n## Settings of a pool\n")
	for _, r := range rows {
		row := fmt.Sprintf("| %s | %s | %s |", r[0], r[1], r[2])
		row = strings.ReplaceAll(row, "|  |", "| |")
		if !strings.Contains(section, row+"\n") {
			t.Errorf("the table of limits lacks\n%s", row)
		}
	}
	tables, _, _ := strings.Cut(section, "\n### When memory runs out\n")
	if n := strings.Count(tables, "\n| ") - 2; n != len(rows)+9 { // minus the header rows of the two tables
		t.Errorf("there are %d rows; %d limits and 9 kinds of names are known here", n, len(rows))
	}
	if table := settingsTable(); !strings.Contains(settings, "\n\n"+table) {
		t.Errorf("the table of a pool's settings is not\n%s", table)
	}
	for _, grammar := range []string{
		fmt.Sprintf("1 to %d of `A-Z a-z 0-9 . _ -`", fsm.MaxNameLen), fmt.Sprintf("0 to %d of `A-Z a-z 0-9 . _ - + : / @ =`", fsm.MaxValueLen),
		fmt.Sprintf("1 to %d printable ASCII characters, no space", fsm.MaxKeyLen), fmt.Sprintf("1 to %d bytes of UTF-8, no control character", fsm.MaxHintLen),
		fmt.Sprintf("up to %d and %d bytes", fsm.MaxJobNameLen, fsm.MaxRefLen), "URL of up to " + number(fsm.MaxLinkLen), "| up to " + number(fsm.MaxReasonLen),
	} {
		if !strings.Contains(section, grammar) {
			t.Errorf("the grammar of names lacks %q", grammar)
		}
	}
}

// settingsTable returns the Markdown table of pool settings that the manual must contain.
func settingsTable() string {
	table := "| `weir pool set` | default | at most | |\n|---|---|---|---|\n"
	for _, s := range poolSettings() {
		most := s.formatValue(s.Max)
		if s.IsSwitch() {
			most = ""
		}
		table += strings.ReplaceAll(fmt.Sprintf("| `--%s` | %s | %s | %s |\n", s.flagName(),
			s.defaultText(), most, strings.ReplaceAll(s.Help, "`", "")), "|  |", "| |")
	}
	return table
}

func document(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	return string(text)
}

// sizeOf formats a size as the manual's table of limits does.
func sizeOf(n int64) string {
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if n < 1024 {
			return fmt.Sprintf("%d %s", n, unit)
		}
		n /= 1024
	}
	return fmt.Sprint(n, " TiB")
}

func number(n int64) string {
	if n >= 1000 {
		return fmt.Sprintf("%s,%03d", number(n/1000), n%1000)
	}
	return fmt.Sprint(n)
}

func inWords(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	if d < 48*time.Hour {
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
