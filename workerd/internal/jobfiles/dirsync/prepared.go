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
func (u *Update) IsPrepared(text string) bool {
	dir, script := jobkind.SplitPrepare(text)
	return u.Prepared[dir] == digestScript(script)
}

// BeginPrepare reports whether a JobSpec.prepare script has to run. If so, it forgets the script
// that last succeeded in the same directory, since even a failing new script may undo that one's
// work.
func (u *Update) BeginPrepare(text string) bool {
	if u.IsPrepared(text) {
		return false
	}
	dir, _ := jobkind.SplitPrepare(text)
	delete(u.Prepared, dir)
	return true
}

// EndPrepare remembers a JobSpec.prepare that has just succeeded in the directory at root.
func (u *Update) EndPrepare(root *os.Root, text string) {
	dir, script := jobkind.SplitPrepare(text)
	if u.Prepared == nil {
		u.Prepared = map[string]string{}
	}
	u.Prepared[dir] = digestScript(script)
	if u.hasChangedSources(root) {
		u.PreparedWithChanges = dir
	}
}

// hasChangedSources reports whether the job has changed a file that would be written back. It
// returns true if the scan fails.
func (u *Update) hasChangedSources(root *os.Root) bool {
	view := u.openView(preferTexts(u.gitSettings, readFromDisk(root)))
	files, err := tree.Scan(root, u.files, view.belongs)
	if err != nil {
		return true
	}
	for old, f := range tree.Diff(u.files, files) {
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
