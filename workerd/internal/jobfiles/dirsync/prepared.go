package dirsync

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/jobkind"
)

// The record remembers each JobSpec.prepare that has succeeded, by its directory, since a tree may have several.

func digestScript(script string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(script))) }

// IsPrepared reports whether a JobSpec.prepare has succeeded here.
func (t *Tracker) IsPrepared(text string) bool {
	dir, script := jobkind.SplitPrepare(text)
	return t.Prepared[dir] == digestScript(script)
}

// BeginPrepare reports whether a JobSpec.prepare script has to run. If so, it forgets the script
// that last succeeded in the same directory, since even a failing new script may undo that one's
// work.
func (t *Tracker) BeginPrepare(text string) bool {
	if t.IsPrepared(text) {
		return false
	}
	dir, _ := jobkind.SplitPrepare(text)
	delete(t.Prepared, dir)
	return true
}

// EndPrepare remembers a JobSpec.prepare that has just succeeded in the directory at root.
func (t *Tracker) EndPrepare(root *os.Root, text string) {
	dir, script := jobkind.SplitPrepare(text)
	if t.Prepared == nil {
		t.Prepared = map[string]string{}
	}
	t.Prepared[dir] = digestScript(script)
	if t.hasChangedSources(root) {
		t.PreparedWithChanges = dir
	}
}

// hasChangedSources reports whether the job has changed a file that would be written back. It
// returns true if the scan fails.
func (t *Tracker) hasChangedSources(root *os.Root) bool {
	view := t.openView(preferTexts(t.gitSettings, readFromDisk(root)))
	files, err := tree.Scan(root, t.files, view.belongs)
	if err != nil {
		return true
	}
	for old, f := range tree.Diff(t.files, files) {
		if changed := cmp.Or(old, f); changed.Type != tree.Directory && !tree.IsInGit(changed.Name) {
			return true
		}
	}
	return false
}

// forgetUndonePrepare forgets each JobSpec.prepare whose work the plan removes, because the user
// has deleted its directory (rule 2) or its changes never reached the user's tree (rule 5).
func (u *Update) forgetUndonePrepare(p *plan) {
	u.Prepared = maps.Clone(u.Prepared) // the last record may be needed for another try
	maps.DeleteFunc(u.Prepared, func(dir, _ string) bool {
		isRemoved := slices.ContainsFunc(p.clearedDirs, func(cleared string) bool { return tree.IsWithin(dir, cleared) })
		return isRemoved || (p.hasLostChanges && dir == u.PreparedWithChanges)
	})
	u.PreparedWithChanges = ""
}
