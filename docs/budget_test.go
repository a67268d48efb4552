package docs

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
)

// guideWordLimit keeps the guides for users and operators short enough to read. The reference and
// the design pages are for looking things up, and have no limit.
const guideWordLimit = 35_000

// notGuides are the index, the measurements, and the pages for those who work on weir.
var notGuides = []string{"docs/README.md", "docs/performance.md", "docs/contributing.md", "docs/chaos.md"}

func TestGuidesStayWithinTheirWordLimit(t *testing.T) {
	words := 0
	for _, pattern := range []string{"docs/*.md", "docs/operate/*.md"} {
		pages, err := fs.Glob(repository, pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("found no pages that match %s: %v", pattern, err)
		}
		for _, name := range pages {
			if slices.Contains(notGuides, name) {
				continue
			}
			text, err := fs.ReadFile(repository, name)
			if err != nil {
				t.Fatal(err)
			}
			words += len(strings.Fields(string(text)))
		}
	}
	if words >= guideWordLimit {
		t.Errorf("the guides have %d words, want fewer than %d: move exact rules to docs/reference, and internals to docs/design", words, guideWordLimit)
	}
}
