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
// It also remembers the sources that the script has read. The script is due again once one of them has changed, or
// has got or lost a neighbour.

func digestScript(script string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(script))) }

// IsPrepared reports whether a JobSpec.prepare has succeeded here. A source that changes while the job runs does not alter that.
func (r *Record) IsPrepared(text string) bool {
	dir, script := jobkind.SplitPrepare(text)
	return r.Prepared[dir] == digestScript(script)
}

// ExpectPrepare is called before BeginJob with the job's JobSpec.prepare, which may be "".
func (u *Update) ExpectPrepare(text string) { u.isPrepareDue = text != "" && !u.IsPrepared(text) }

// BeginPrepare reports whether a JobSpec.prepare script has to run. If so, it forgets the script
// that last succeeded in the same directory, since even a failing new script may undo that one's
// work. why says which source makes the script run again, or is "".
func (t *Tracker) BeginPrepare(text string) (isDue bool, why string) {
	if t.IsPrepared(text) {
		return false, ""
	}
	dir, _ := jobkind.SplitPrepare(text)
	delete(t.Prepared, dir)
	if inputs := t.PrepareInputs[dir]; inputs != nil {
		why = inputs.describeChange()
	}
	return true, why
}

// WatchReads is called just before a script that is due. It finds the reads that leave no access time. end must be
// called as soon as the script has ended, and its result is for EndPrepare.
func (t *Tracker) WatchReads(root *os.Root) (end func() (isSeenRead map[string]bool)) {
	if t.tracksReads {
		end = watchReads(root, t.files)
	}
	if end == nil {
		return func() map[string]bool { return nil }
	}
	return end
}

// EndPrepare remembers a run of a JobSpec.prepare in the directory at root. The reads of a failed run count too, since
// the next run may skip its finished part. If only the sources in the script's directory count, the result says why.
func (t *Tracker) EndPrepare(root *os.Root, text string, hasSucceeded bool, isSeenRead map[string]bool) (whyOnlyDirectory string) {
	dir, script := jobkind.SplitPrepare(text)
	var reads []string
	if t.tracksReads {
		reads = t.listReadSources(root, isSeenRead) // before the scan, which reads files too
	}
	view := t.openView(preferTexts(t.gitSettings, readFromDisk(root)))
	files, err := tree.Scan(root, t.files, view.belongs)
	hasChangedSources := err != nil
	if err != nil {
		files = t.files
	}
	for old, f := range tree.Diff(t.files, files) {
		hasChangedSources = hasChangedSources || isSource(cmp.Or(old, f))
		if old == nil && isSource(f) { // The next run would read a lock file that this one has made.
			reads = append(reads, f.Name)
		}
	}

	if t.PrepareInputs == nil {
		t.PrepareInputs = map[string]*prepareInputs{}
	}
	inputs := cmp.Or(t.PrepareInputs[dir], &prepareInputs{})
	inputs.addRun(dir, digestScript(script), reads, t.tracksReads, files)
	t.PrepareInputs[dir] = inputs
	if !hasSucceeded {
		return ""
	}
	if t.Prepared == nil {
		t.Prepared = map[string]string{}
	}
	t.Prepared[dir] = digestScript(script)
	if hasChangedSources {
		t.PreparedWithChanges = dir
	}
	switch {
	case !t.tracksReads:
		return "this worker's disk has no access times"
	case inputs.IsDirectory:
		return "it has read most sources"
	}
	return ""
}

// noteChangedInputs finds the scripts for whose inputs files has another version.
func (r *Record) noteChangedInputs(files []tree.File) {
	for _, inputs := range r.PrepareInputs {
		inputs.noteChange(files)
	}
}

// noteChangedInputsAtStart is noteChangedInputs for the files with which a command starts.
func (r *Record) noteChangedInputsAtStart(files []tree.File) {
	for dir, inputs := range r.PrepareInputs {
		inputs.noteChangeAtStart(dir, files)
	}
}

// forgetOutdatedPrepare forgets each JobSpec.prepare whose inputs have changed, or are unknown.
func (r *Record) forgetOutdatedPrepare() {
	maps.DeleteFunc(r.Prepared, func(dir, _ string) bool {
		inputs := r.PrepareInputs[dir]
		return inputs == nil || !inputs.HasNeighbours || len(inputs.Changed) > 0
	})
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
