package upload

import (
	"encoding/json"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// A name leaves an upload when the user deletes the file, when git begins to ignore it, or never enters it since
// the write-back has refused it. Only the client can tell these apart, so it sends a layers.Report.

// maxOlderNames limits the names that are remembered from the commands before the last. If git begins to ignore
// a forgotten one, the workspace starts empty.
const maxOlderNames = 1000

// writtenFile is a file that has come back from a command.
type writtenFile struct {
	Name []byte `json:"name"`
	At   int64  `json:"at"` // the time that it has got
}

// rememberWriteBack notes what the next report needs to know of a command. last may be nil.
func (s *workspaceState) rememberWriteBack(p *placeState, atPrompts []*Applied, last *Applied) {
	s.Written = s.Written[:min(len(s.Written), maxOlderNames)]
	for _, applied := range atPrompts {
		s.rememberWritten(applied)
	}
	p.Receipt = nil
	if last == nil {
		return
	}
	s.rememberWritten(last)
	if len(last.receipt.Refused) > 0 {
		p.Receipt = &last.receipt
	}
}

func (s *workspaceState) rememberWritten(applied *Applied) {
	var latest []writtenFile
	isLatest := map[string]bool{}
	for _, name := range slices.Concat(applied.Made, applied.Changed) {
		latest = append(latest, writtenFile{[]byte(name), applied.times[name].UnixNano()})
		isLatest[name] = true
	}
	for i, f := range s.Written {
		if applied.isTouched[string(f.Name)] {
			s.Written[i].At = applied.times[string(f.Name)].UnixNano()
		}
	}
	older := slices.DeleteFunc(s.Written, func(f writtenFile) bool { return isLatest[string(f.Name)] })
	s.Written = append(latest, older...)
}

// makeReport returns the layers.Report of the working tree at top, whose upload has some entries.
func makeReport(top string, entries []bundle.Entry) ([]byte, error) {
	var s workspaceState
	if text, err := os.ReadFile(FindWorkspace(top).file); err == nil && json.Unmarshal(text, &s) != nil {
		s = workspaceState{} // the tree then gets a new workspace
	}
	report := layers.Report{DirName: []byte(filepath.Base(top))}
	for _, place := range slices.Sorted(maps.Keys(s.Places)) {
		if p := s.Places[place]; p != nil && p.Receipt != nil {
			report.Receipts = append(report.Receipts, *p.Receipt)
		}
	}
	root, err := os.OpenRoot(top)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	disk := tree.NewCursor(root)
	defer disk.Close()
	isIgnored := map[string]bool{}
	for _, f := range s.Written {
		name := string(f.Name)
		if hasEntry(entries, name) {
			continue
		}
		stat, err := disk.Stat(name)
		isAsWritten := (stat.Mode.IsRegular() && layers.IsTimeOfWriteBack(stat.Modified, f.At)) || tree.TypeOf(stat.Mode) == tree.Symlink
		if err == nil && isAsWritten {
			isIgnored[name] = true
		} else if err == nil && stat.Mode.IsRegular() {
			report.Edited = append(report.Edited, f.Name)
		}
		for dir := path.Dir(name); dir != "." && !isIgnored[dir+"/"] && !hasEntry(entries, dir); dir = path.Dir(dir) {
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

func hasEntry(entries []bundle.Entry, name string) bool {
	_, found := slices.BinarySearchFunc(entries, name, func(e bundle.Entry, name string) int { return tree.CompareNames(e.Name, name) })
	return found
}
