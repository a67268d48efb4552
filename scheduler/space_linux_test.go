package scheduler

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestFullLogDiskIsNoticedWithoutAWrite(t *testing.T) {
	testenv.NeedRoot(t)
	roomReports := 0
	monitor := &diskMonitor{dir: t.TempDir(), log: hclog.NewNullLogger(), onLogRoom: func() { roomReports++ }}
	logs := filepath.Join(monitor.dir, logsDir)
	testenv.Must(t, os.Mkdir(logs, 0o700))
	if err := syscall.Mount("tmpfs", logs, "tmpfs", 0, "size=2m"); err != nil {
		testenv.Missing(t, "mount a small disk: "+err.Error())
	}
	t.Cleanup(func() { testenv.Must(t, syscall.Unmount(logs, syscall.MNT_DETACH)) })
	for _, usedBytes := range []int{0, 2 << 20, 0} {
		testenv.Must(t, os.WriteFile(filepath.Join(logs, "filler"), make([]byte, usedBytes), 0o600))
		monitor.measureUsage()
		if got := monitor.fullLogDiskWarning(); (got != "") != (usedBytes > 0) {
			t.Errorf("with %d bytes in use: %q", usedBytes, got)
		}
	}
	if roomReports != 1 {
		t.Errorf("it reports %d times that the disk has room again", roomReports)
	}
}
