package scheduler

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

func TestOldBackupsAreNoticed(t *testing.T) {
	const now = 1_800_000_000_000
	for name, c := range map[string]struct {
		age, every time.Duration
		want       string
	}{
		"new":  {time.Minute, time.Hour, ""},
		"late": {3 * time.Hour, time.Hour, ""},
		"old": {3*time.Hour + time.Minute, time.Hour,
			"the last backup is 3h1m0s old, but 'weir snapshot agent' was set to store one every 1h0m0s: " +
				"look at its log, or start it again; set-up runs it as the service weir-backup"},
		"days old": {10 * 24 * time.Hour, 24 * time.Hour,
			"the last backup is 10 days old, but 'weir snapshot agent' was set to store one every 24h0m0s: " +
				"look at its log, or start it again; set-up runs it as the service weir-backup"},
		"of an unknown interval": {10 * 24 * time.Hour, 0, ""},
	} {
		if got := staleBackupWarning(&pb.Backup{SavedMs: now - c.age.Milliseconds(), EveryMs: c.every.Milliseconds()}, now); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if got := staleBackupWarning(nil, now); got != "" {
		t.Errorf("a cluster without an agent warns %q", got)
	}
}
