package machine

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestCheckFindsWorkDirThatIsMountedNoexec(t *testing.T) {
	testenv.NeedRoot(t)
	disk := t.TempDir()
	if p := CheckPrograms(t.Context(), disk, "nobody"); !p.OK {
		t.Errorf("on an ordinary disk: %+v", p)
	}
	testenv.Must(t, unix.Mount("tmpfs", disk, "tmpfs", unix.MS_NOEXEC, ""))
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	parts, cannot := runCheck(t, Config{WorkDir: filepath.Join(disk, "work"), JobUser: "nobody", Kinds: []string{"command"}})
	if !strings.Contains(parts["programs"].Says, "mounted noexec") || !slices.Contains(cannot["command"], "programs") {
		t.Errorf("%+v; command jobs miss %v", parts["programs"], cannot["command"])
	}
	if left, err := os.ReadDir(disk); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
