//go:build linux

package workerd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
	"github.com/weirbuild/weir/workerd/spool"
)

// printing is an executor that prints a line before it runs another.
type printing struct{ next executor.Executor }

func (e printing) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	if _, err := io.WriteString(out, "the answer\n"); err != nil {
		return nil, err
	}
	return e.next.Run(ctx, t, out)
}

func TestLogThatIsShorterThanAtTheExitIsALoss(t *testing.T) {
	b := newFixture(t)
	b.build = func(Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": printing{lingering{&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}, b.script.started}}}, nil
	}
	b.start(func(c *Config) { c.DrainWait = 0 })
	b.grant(1, "linger")
	b.runs(1)
	const whole, logFile = "Building on w\nthe answer\n", "1-101-1.open"
	journal, err := os.ReadFile(filepath.Join(b.config().StateDir, "journal"))
	testenv.Must(t, err)

	for name, c := range map[string]struct {
		journal    []byte
		left, want string
		loss       pb.LogLoss
	}{
		"whole":       {journal, whole, whole + "Job succeeded\n", pb.LogLoss_LOG_LOSS_UNSPECIFIED},
		"short":       {journal, whole[:len(whole)-1], whole[:len(whole)-1] + spool.DamageNotice + "Job succeeded\n", pb.LogLoss_LOG_LOSS_CRASH},
		"empty":       {journal, "", spool.DamageNotice + "Job succeeded\n", pb.LogLoss_LOG_LOSS_CRASH},
		"zeros":       {journal, "Bu\x00\x00", "Bu" + spool.DamageNotice + "Job succeeded\n", pb.LogLoss_LOG_LOSS_CRASH},
		"never ended": {nil, whole, whole + spool.DamageNotice, pb.LogLoss_LOG_LOSS_CRASH},
	} {
		cfg := b.config()
		cfg.StateDir = filepath.Join(t.TempDir(), "state")
		first, err := Open(cfg, b.build, hclog.NewNullLogger())
		testenv.Must(t, err)
		testenv.Must(t, first.close())
		testenv.Must(t, os.Remove(filepath.Join(cfg.StateDir, statedir.SpoolDir, "boot-id"))) // as after a reboot
		testenv.Must(t, os.WriteFile(filepath.Join(cfg.StateDir, "journal"), c.journal, 0o600))
		testenv.Must(t, os.WriteFile(filepath.Join(cfg.StateDir, statedir.SpoolDir, logFile), []byte(c.left), 0o600))
		for _, loss := range []pb.LogLoss{c.loss, pb.LogLoss_LOG_LOSS_UNSPECIFIED} { // after a second restart, only the notice tells
			w, err := Open(cfg, b.build, hclog.NewNullLogger())
			testenv.Must(t, err)
			log, _ := w.spool.Get(1)
			var text strings.Builder
			_, err = io.Copy(&text, io.NewSectionReader(log, 0, log.Size()))
			if err != nil || text.String() != c.want || log.Loss() != loss {
				t.Errorf("%s: the log is %q, with %v, %v", name, text.String(), log.Loss(), err)
			}
			testenv.Must(t, w.close())
		}
	}
}
