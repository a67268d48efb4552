package treesync

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/bundle"
)

func TestSelectAsked(t *testing.T) {
	// In stored, a directory ends with a slash, and a link with @.
	for _, c := range []struct{ patterns, stored, asked, refused string }{
		{"out", "out/ out/a out/link@", "out out/a out/link", ""},
		{"./out/ app/[id].js", "app/ app/[id].js out/ out/a", "app app/[id].js out out/a", ""},
		{". !x", "a", "a", ""},
		{"*/in", "linux_amd64/ linux_amd64/in linux_arm64/", "linux_amd64 linux_amd64/in linux_arm64", ""},
		{"/", "a", "a", ""},
		{"/out/app log", "log out/ out/app", "log out out/app", ""},
		{"/out log !out/app", "out/ out/app", "out out/app", ""}, // that exclusion is of the working directory's out
		{"/etc out !/out", "out", "out", ""},
		{"out", ".weir-changes/ .weir-changes/list deploy.sh/ out", "out", ""},

		{"out", "deploy.sh out", "", "deploy.sh"},
		{"out", "deploy.sh@", "", "deploy.sh"},
		{"out/a", "out", "", "out"},
		{"out", "output", "", "output"},
		{"out", ".weir-changes2", "", ".weir-changes2"},
		{". !scripts", "scripts/ scripts/deploy", "", "scripts/deploy"},
		{"/out !/out/key", "out/ out/key", "", "out/key"},
		{"/out !**/key", "out/ out/key", "", "out/key"},
	} {
		var entries []bundle.Entry
		for name := range strings.FieldsSeq(c.stored) {
			entry := bundle.Entry{Name: strings.TrimRight(name, "/@"), Type: bundle.File}
			if special, ok := map[byte]bundle.Type{'/': bundle.Dir, '@': bundle.Symlink}[name[len(name)-1]]; ok {
				entry.Type = special
			}
			entries = append(entries, entry)
		}
		isAsked, err := selectAsked(strings.Fields(c.patterns), entries)
		asked := strings.Join(slices.Sorted(maps.Keys(isAsked)), " ")
		if asked != c.asked || (err == nil) != (c.refused == "") || (err != nil && !strings.Contains(err.Error(), `"`+c.refused+`"`)) {
			t.Errorf("%q of %q: got %q and %v; want %q, or an error for %q", c.patterns, c.stored, asked, err, c.asked, c.refused)
		}
	}
}
