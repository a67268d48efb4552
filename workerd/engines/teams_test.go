//go:build linux

package engines

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/supervise"
)

func TestSharedImagesAndPathsAreGaps(t *testing.T) {
	for flags, want := range map[string]string{
		"--docker docker":                         "share their engine's images",
		"--docker buildkit":                       "share their engine's images",
		"--allow-command":                         "jobs can ask systemd about other jobs",
		"--allow-command --shared-path /run/lock": "all jobs share /run/lock",
	} {
		x := withFlags(t, strings.Fields("--isolate "+flags)...)
		x.runner = new(supervise.Runner)
		if gaps := strings.Join(x.listIsolationGaps(), "; "); !strings.Contains(gaps, want) {
			t.Errorf("%s: %s", flags, gaps)
		}
	}
}

func TestOnlyIsolateGivesJobsTheirOwnLocks(t *testing.T) {
	for flags, want := range map[string]bool{"": false, "--isolate=false": false, "--isolate": true} {
		host, err := withFlags(t, strings.Fields(flags)...).openHostIsolation(workerd.Env{})
		if err != nil || host.Locks != want {
			t.Errorf("%q: %+v, %v", flags, host, err)
		}
	}
}
