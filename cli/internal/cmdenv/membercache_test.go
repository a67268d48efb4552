package cmdenv

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
)

func TestRememberedMembers(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	of := func(ca byte, address string) client.Options {
		c, err := capability.New(capability.NewToken(), []string{address}, []mtls.Pin{{ca}})
		testenv.Must(t, err)
		return WithMemberCache(c, client.Options{})
	}
	files := func() []string {
		all, _ := filepath.Glob(filepath.Join(cache, "weir", "members", "*"))
		return all
	}
	expect := func(what string, got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	moved := []string{"n4:7000", "n5:7000"}
	of(1, "n1:7000").Remember(moved)
	expect("the same cluster", of(1, "n1:7000").Remembered, moved...)
	expect("another CA", of(2, "n1:7000").Remembered)
	expect("another cluster of the same CA", of(1, "staging:7000").Remembered)
	testenv.Must(t, os.WriteFile(files()[0], []byte("\x00damaged"), 0o600))
	expect("a damaged file", of(1, "n1:7000").Remembered)
	of(1, "n1:7000").Remember(nil)
	expect("files for a capability that names all members", files())

	for i := range 2 * maxMemberFiles {
		of(1, fmt.Sprintf("n%d:7000", i)).Remember(moved)
	}
	if n := len(files()); n != maxMemberFiles {
		t.Errorf("%d files", n)
	}
	t.Setenv("XDG_CACHE_HOME", files()[0])
	of(1, "n1:7000").Remember(moved)
	expect("a cache that cannot be written", of(1, "n1:7000").Remembered)
}
