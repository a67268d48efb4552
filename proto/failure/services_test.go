package failure

import (
	"io"
	"slices"
	"testing"
)

func TestExcerptHasServiceOutputOnlyWithoutTheBuildsOwn(t *testing.T) {
	const (
		ready  = "[service db answers on port 5432]"
		ended  = "[service cache exited with code 1; its last output follows]"
		reason = "cache | out of memory"
		end    = ended + "\n" + reason + `
[service db ran until the job ended; its last output follows]
db | db.c:1:1: error: no
db | 
[service web ran until the job ended; it has printed nothing]
Job failed: the program exited with code 1
`
	)
	for output, want := range map[string][]string{
		"":                 {ready, ended, reason},
		"2 rows, want 3\n": {ready, "2 rows, want 3", ended},
	} {
		var f Finder
		_, _ = io.WriteString(&f, "Building on w\n"+ready+"\n"+output+end)
		if got := f.Excerpt().Texts(); !slices.Equal(got, want) {
			t.Errorf("excerpt %q, want %q", got, want)
		}
	}
}
