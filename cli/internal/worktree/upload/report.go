package upload

import (
	"encoding/json"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// A file can be missing from an upload because the user deleted it, because git began to ignore it,
// or because the write-back refused it. Only the client can tell these cases apart, so it sends the
// worker a layers.Report.

// maxOlderNames limits how many written files are remembered from the commands before the last. If
// git begins to ignore a file that was forgotten, the next command gets an empty workspace.
const maxOlderNames = 1000

// writtenFile is a file that both the working tree and a workspace have, and that may be missing
// from a later upload. Either a command wrote it back, or git began to ignore it during a live
// session.
type writtenFile struct {
	Name     []byte `json:"name"`
	At       int64  `json:"at"`               // the local file's modification time, in nanoseconds
	IsSource bool   `json:"source,omitempty"` // the file came from the client; see layers.Report.Kept
}

// CommandEnd says what has happened to the working tree during a command.
type CommandEnd struct {
	AtPrompts []*WrittenBack
	Last      *WrittenBack // nil unless changes were written back at the command's end
	Ignored   []tree.File  // the sources that the job has kept, although git began to ignore them
}

// WrittenBack describes one write-back.
type WrittenBack struct {
	Written   []string
	IsTouched map[string]bool
	Times     map[string]time.Time // the local times of the written and the touched files
	Newest    time.Time
	Receipt   layers.Receipt
	IsPartial bool // a change was refused for a reason other than the user's edit
}

// rememberCommand saves what the next report must say about a finished command.
func (s *workspaceState) rememberCommand(p *placeState, end CommandEnd) {
	s.Written = s.Written[:min(len(s.Written), maxOlderNames)]
	for _, w := range end.AtPrompts {
		s.rememberWriteBack(w)
	}
	var ignored []writtenFile
	for _, f := range end.Ignored {
		ignored = append(ignored, writtenFile{Name: []byte(f.Name), At: f.Time, IsSource: true})
	}
	s.rememberFiles(ignored, true)
	p.Receipt = nil
	if end.Last == nil {
		return
	}
	s.rememberWriteBack(end.Last)
	if len(end.Last.Receipt.Refused) > 0 {
		p.Receipt = &end.Last.Receipt
	}
}

func (s *workspaceState) rememberWriteBack(w *WrittenBack) {
	for i, f := range s.Written {
		if w.IsTouched[string(f.Name)] {
			s.Written[i].At = w.Times[string(f.Name)].UnixNano()
		}
	}
	var written []writtenFile
	for _, name := range w.Written {
		written = append(written, writtenFile{Name: []byte(name), At: w.Times[name].UnixNano()})
	}
	s.rememberFiles(written, false)
}

// rememberFiles puts latest at the front of s.Written, and removes older entries with the same name
// and IsSource.
func (s *workspaceState) rememberFiles(latest []writtenFile, areSources bool) {
	isLatest := map[string]bool{}
	for _, f := range latest {
		isLatest[string(f.Name)] = true
	}
	older := slices.DeleteFunc(s.Written, func(f writtenFile) bool { return isLatest[string(f.Name)] && f.IsSource == areSources })
	s.Written = append(latest, older...)
}

// makeReport returns the layers.Report for an upload that has some entries. It also fills in r.keptTimes.
func (r *Result) makeReport(entries []bundle.Entry) ([]byte, error) {
	var s workspaceState
	if text, err := os.ReadFile(FindWorkspace(r.Dir).file); err == nil && json.Unmarshal(text, &s) != nil {
		s = workspaceState{} // the tree then gets a new workspace
	}
	report := layers.Report{DirName: []byte(filepath.Base(r.Dir)), Artifacts: r.Options.Artifacts}
	for _, place := range slices.Sorted(maps.Keys(s.Places)) {
		if p := s.Places[place]; p != nil && p.Receipt != nil {
			report.Receipts = append(report.Receipts, *p.Receipt)
		}
	}
	root, err := os.OpenRoot(r.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	disk := tree.NewCursor(root)
	defer disk.Close()
	isIgnored := map[string]bool{}
	r.keptTimes = map[string]int64{}
	for _, f := range s.Written {
		name := string(f.Name)
		if HasEntry(entries, name) {
			continue
		}
		stat, err := disk.Stat(name)
		isAsWritten := (stat.Mode.IsRegular() && layers.IsTimeOfWriteBack(stat.Modified, f.At)) || tree.TypeOf(stat.Mode) == tree.Symlink
		switch {
		case err != nil:
		case f.IsSource && stat.Modified == f.At:
			report.Kept = append(report.Kept, layers.KeptFile{Name: f.Name, Time: f.At})
			r.keptTimes[name] = f.At
		case !f.IsSource && isAsWritten:
			isIgnored[name] = true
		case stat.Mode.IsRegular():
			report.Edited = append(report.Edited, f.Name)
		}
		for dir := path.Dir(name); dir != "." && !isIgnored[dir+"/"] && !HasEntry(entries, dir); dir = path.Dir(dir) {
			if _, err := disk.EnterDir(dir); err == nil {
				isIgnored[dir+"/"] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(isIgnored)) {
		report.Ignored = append(report.Ignored, []byte(name))
	}
	return json.Marshal(report)
}

// HasEntry reports whether sorted entries have a name.
func HasEntry(entries []bundle.Entry, name string) bool {
	_, found := slices.BinarySearchFunc(entries, name, func(e bundle.Entry, name string) int { return tree.CompareNames(e.Name, name) })
	return found
}
