package jobfiles

import (
	"os"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
)

func TestOpenRemovesOnlyKeptContexts(t *testing.T) {
	t.Parallel()
	config := Config{Dir: t.TempDir()}
	older, err := Open(config)
	testenv.Must(t, err)
	isKept := map[*dirstore.Copy]bool{}
	for name, stays := range map[string]bool{`build context of "ci" from "https://example.org/app": "" "Dockerfile" ""`: false, "target": true} {
		c, err := older.store.NewCopy(dirstore.Key{Name: name}, 0)
		testenv.Must(t, err)
		testenv.Must(t, os.Mkdir(c.TreeDir(), 0o700))
		testenv.Must(t, older.store.PutCopy(c))
		isKept[c] = stays
	}
	upgraded, err := Open(config)
	testenv.Must(t, err)
	for c, stays := range isKept {
		if _, err := os.Stat(c.Dir); (err == nil) != stays || upgraded.HasCache(c.Key.ID()) != stays {
			t.Errorf("%s: %v; should stay: %t", c.Key.Name, err, stays)
		}
	}
}
