package docs

import (
	"slices"
	"strings"
	"testing"
)

// printedLinks are the places in the manual that messages and help texts of any release name. Old
// binaries keep printing them, so these pages and headings must stay. Each heading stands for the
// subject that the message promises.
var printedLinks = []string{
	"docs/ci.md",
	"docs/contributing.md",
	"docs/exec.md",
	"docs/files.md#project-settings-weiryaml",
	"docs/files.md#uploading-a-directory",
	"docs/from-ocluster.md",
	"docs/jobs.md#the-environment-of-a-build",
	"docs/operate/alerts.md",
	"docs/operate/autoscaling.md",
	"docs/operate/backup.md#with-nothing-but-a-snapshot",
	"docs/operate/by-hand.md",
	"docs/operate/files.md",
	"docs/operate/install.md#build-dockerfiles",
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
