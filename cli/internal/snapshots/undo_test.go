package snapshots

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

func TestUndoCommandNamesTheProxy(t *testing.T) {
	for proxy, want := range map[string]string{
		"":                            "",
		"http://proxy:3128":           " --http-proxy http://proxy:3128",
		"http://me:secret@proxy:3128": " --http-proxy http://USER:PASSWORD@proxy:3128",
	} {
		if got := new(RestoreOptions).undoCommand(&cmdenv.Env{HTTPProxy: proxy}, "undo.snap"); got != "weir snapshot restore undo.snap"+want {
			t.Errorf("with %q: %s", proxy, got)
		}
	}
}
