//go:build linux

package docker

import (
	"testing"

	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestOldCacheIsExpectedOnlyAfterOldReleases(t *testing.T) {
	for release, isOld := range map[string]bool{
		"": true, "0.5.0": true, "0.6.0": true, "v0.6.0-12-gabc1234": true,
		"0.7.0": false, "v0.7.0-3-gabc1234": false, "0.10.0": false, "1.0.0": false, "dev": false,
	} {
		dir := t.TempDir()
		if release != "" {
			testenv.Must(t, dataformat.Note(dir, release))
		}
		if MayHaveOldCache(dir, true) != isOld {
			t.Errorf("after %q, the warning is not %v", release, isOld)
		}
		if MayHaveOldCache(dir, false) {
			t.Errorf("after %q, a worker that has served no cluster warns", release)
		}
	}
}
