package upload

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestCheckoutForDockerfileGetsOneWholeSecond(t *testing.T) {
	dir := t.TempDir()
	second := time.Unix(1e9, 0)
	names := []string{"older", "a", "b", "c", "newer", "late"} // a millisecond apart; git tracks neither older nor newer
	uploadtest.WriteFiles(t, dir, "text", names...)
	for i, name := range names {
		testenv.Must(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, second.Add(time.Duration(i+1)*time.Millisecond)))
	}
	for _, args := range [][]string{{"init", "-q"}, {"add", "a", "b", "c", "late"}} {
		_, err := gitcmd.Run(t.Context(), dir, nil, args...)
		testenv.Must(t, err)
	}
	store := uploadtest.NewStore(t)
	sent, err := Send(t.Context(), store, Options{Dir: dir, IsCheckout: true, IsBuildContext: true})
	testenv.Must(t, err)
	unpacked := store.UnpackTree(t, sent.Layers)
	for name, want := range map[string]time.Duration{
		"older": -999 * time.Millisecond, "a": 0, "b": 0, "c": 0, "newer": 5 * time.Millisecond, "late": 6 * time.Millisecond,
	} {
		info, err := os.Stat(filepath.Join(unpacked, name))
		testenv.Must(t, err)
		if got := info.ModTime().Sub(second); got != want {
			t.Errorf("%s is dated %v after the whole second, want %v", name, got, want)
		}
	}
}
