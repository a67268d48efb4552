package workspace

import (
	"regexp"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Commits and stashes do not come back, and the next command removes them. Their objects and refs can be stored instead.

// Limits on the files of the commits that are stored. They are generous for work done by hand.
const (
	maxCommitFiles = 2000
	maxCommitBytes = 16 << 20
)

var refName = regexp.MustCompile(`^\.git/(logs/)?(HEAD|refs/.+)$`)

// commitFiles gathers what a job has written to the .git at the top.
type commitFiles struct {
	objects, refs []*tree.File
}

// addChange takes a file in any .git, which may be nil.
func (c *commitFiles) addChange(f *tree.File) {
	switch {
	case f == nil || f.Type != tree.Regular || !strings.HasPrefix(f.Name, ".git/"):
	case looseObjectName.MatchString(f.Name):
		c.objects = append(c.objects, f)
	case refName.MatchString(f.Name):
		c.refs = append(c.refs, f)
	}
}

// hasCommits reports whether a ref may lead to new objects.
func (c *commitFiles) hasCommits() bool { return len(c.objects) > 0 && len(c.refs) > 0 }

// describeFiles returns none if there are no commits, or too many.
func (c *commitFiles) describeFiles(disk *tree.Cursor) (entries []bundle.Entry) {
	if !c.hasCommits() {
		return nil
	}
	var bytes int64
	for _, f := range append(c.objects, c.refs...) {
		entry, err := describeChange(disk, f)
		bytes += f.Size
		if err != nil || len(entries) == maxCommitFiles || bytes > maxCommitBytes {
			return nil
		}
		entries = append(entries, entry)
	}
	return entries
}
