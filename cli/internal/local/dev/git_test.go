//go:build linux

package dev

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestServeGitServesOnlyTheSample(t *testing.T) {
	dir := t.TempDir()
	_, err := makeSampleRepository(t.Context(), dir, false)
	testenv.Must(t, err)
	const workersClone = "w1/state/git/clone.git"
	_, err = runGit(t.Context(), dir, "clone", "--quiet", "--bare", sampleRepository, workersClone)
	testenv.Must(t, err)
	url, stop, err := serveGit(t.Context(), dir)
	testenv.Must(t, err)
	defer func() { testenv.Must(t, stop()) }()
	for name, isServed := range map[string]bool{sampleRepository: true, workersClone: false, sampleTree: false} {
		if _, err := runGit(t.Context(), dir, "-c", "http.proxy=", "ls-remote", url+"/"+name); (err == nil) != isServed {
			t.Errorf("%s: error %v, want it served: %v", name, err, isServed)
		}
	}
}
