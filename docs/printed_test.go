package docs

import (
	"slices"
	"strings"
	"testing"
)

// printedLinks are the places in the manual that messages and help texts name, in this checkout or
// in the last release. That release keeps printing them, so these pages and headings must stay.
// Each heading stands for the subject that the message promises.
var printedLinks = []string{
	"docs/ci.md",
	"docs/contributing.md",
	"docs/exec.md",
	"docs/from-ocluster.md",
	"docs/operate/alerts.md",
	"docs/operate/autoscaling.md",
	"docs/operate/by-hand.md",
	"docs/operate/files.md",
	"docs/operate/keys.md",
	"docs/operate/recover.md",
	"docs/operate/upgrade.md",
	"docs/reference/exec.md#git",
	"docs/security.md",
	"docs/shell.md",
}

func TestLinksThatReleasesPrintStillWork(t *testing.T) {
	pages := readPages(t)
	for _, printed := range printedLinks {
		name, anchor, _ := strings.Cut(printed, "#")
		p, exists := pages[name]
		if !exists || (anchor != "" && !slices.Contains(p.anchors, anchor)) {
			t.Errorf("a release prints a link to %s, which no longer exists", printed)
		}
	}
}
