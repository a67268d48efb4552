package bundle

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/sendrule"
)

// admission applies the answers of package sendrule to the selection of a working tree.
type admission struct {
	selection         *Selection
	examiner          *sendrule.Examiner
	listsIgnored      bool
	otherRepositories map[string]fs.FileInfo // the nested repositories that are no submodules of the outermost one
}

// admitName is tree.WorkingTree.Admit.
func (a *admission) admitName(name string, info fs.FileInfo, standing tree.Standing) bool {
	if !standing.IsTracked {
		a.selection.HasUntracked = true
	}
	if info.IsDir() { // each file in it gets its own answer, unless the whole directory is held
		if !standing.IsTracked || standing.IsInUntrackedRepository {
			a.otherRepositories[name] = info
		}
		return a.applyRule(name, sendrule.Facts{IsHeld: standing.IsHeld})
	}
	if !standing.IsTracked {
		a.selection.Untracked = append(a.selection.Untracked, name)
	}
	return a.applyRule(name, a.examiner.Examine(name, info, standing))
}

// applyRule notes why a name is left out or doubtful, and reports whether it gets an entry.
func (a *admission) applyRule(name string, facts sendrule.Facts) bool {
	s := a.selection
	answer := sendrule.Decide(facts)
	switch {
	case answer.Action == sendrule.Send:
	case answer.Action == sendrule.Doubtful:
		s.Doubtful = append(s.Doubtful, Skipped{Name: name, Reason: answer.Reason})
	case answer.Reason != sendrule.IgnoredReason:
		s.Skipped = append(s.Skipped, Skipped{Name: name, Reason: answer.Reason})
	case a.listsIgnored:
		s.Ignored = append(s.Ignored, name)
	}
	return answer.Action != sendrule.LeaveOut
}

// finishLists completes Untracked and Doubtful, once the selection has its sorted entries and its repositories.
func (a *admission) finishLists() {
	s := a.selection
	isMissing := func(name string) bool { // as a socket is
		_, found := findEntry(s.Entries, name)
		return !found
	}
	s.Untracked = slices.DeleteFunc(s.Untracked, isMissing)
	s.Doubtful = slices.DeleteFunc(s.Doubtful, func(f Skipped) bool { return isMissing(f.Name) })
	slices.SortFunc(s.Untracked, compareNames)
	// A job can read a repository's files from its .git. If none is checked out, .git gets the answer in their place.
	for _, name := range s.Repositories {
		if info := a.otherRepositories[name]; info != nil && !s.hasFileIn(name) {
			standing := tree.Standing{IsTracked: true, IsInUntrackedRepository: true}
			a.applyRule(name+"/.git", a.examiner.Examine(name+"/.git", info, standing))
		}
	}
}

// hasFileIn reports whether there is a file or link below a selected directory.
func (s *Selection) hasFileIn(dir string) bool {
	i, _ := findEntry(s.Entries, dir)
	for ; i < len(s.Entries) && tree.IsWithin(s.Entries[i].Name, dir); i++ {
		if s.Entries[i].Type != Dir {
			return true
		}
	}
	return false
}

// DoubtfulError refuses the upload of a selection that has doubtful files.
type DoubtfulError struct{ Selection *Selection }

func (e *DoubtfulError) Error() string {
	const maxNames = 10
	files := e.Selection.Doubtful
	var names []string
	for _, f := range files[:min(len(files), maxNames)] {
		names = append(names, fmt.Sprintf("%q (%s)", f.Name, f.Reason))
	}
	if more := len(files) - maxNames; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return "it has untracked files that may hold secrets: " + strings.Join(names, ", ")
}
