package bundle

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/sendrule"
)

// TreeOptions are the options of WorkingTreeWith.
type TreeOptions struct {
	// Include has patterns (see CheckPattern) of further files to select, although git ignores them,
	// or they are doubtful.
	Include     []string
	ListIgnored bool // fill in Selection.Ignored
	EmptyDirs   bool // also select empty directories that git does not ignore
	Stamps      bool // compute Entry.Stamp for each file
	sendrule.Circumstances
}

// WorkingTreeWith selects the files in dir that git tracks or would add, also in submodules and nested
// repositories. Like git, it leaves out .git and empty directories. If dir is in no repository, or
// its repository ignores all of it, dir is treated as the top of a new repository. Package sendrule
// decides about each file.
func WorkingTreeWith(ctx context.Context, dir string, limits Limits, o TreeOptions) (*Selection, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	s := newSelector(root, limits)
	defer s.cursor.close()
	s.hardLinks = nil
	if o.Stamps {
		s.stampsBefore = time.Now().Add(-stampAge)
	}
	err = s.addWorkingTree(ctx, root, o)
	if err == nil && len(o.Include) > 0 {
		err = s.addIncluded(root, o.Include)
	}
	if err != nil {
		return nil, err
	}
	return s.selection, nil
}

// addIncluded adds the paths that the patterns match, even if git ignores them. It adds nothing in
// .git.
func (s *selector) addIncluded(root *os.Root, patterns []string) error {
	set, err := parsePatterns(patterns)
	if err != nil {
		return err
	}
	more := newSelector(root, s.limits)
	defer more.cursor.close()
	more.hardLinks = nil
	more.stampsBefore = s.stampsBefore
	err = more.walkDir("", true, func(name string) (selected, search bool) {
		if hasComponent(name, ".git") {
			return false, false
		}
		isIncluded, search := set.classify(name)
		return sendrule.Decide(sendrule.Facts{IsIgnored: true, IsIncluded: isIncluded}).Action == sendrule.Send, search
	})
	if err != nil {
		return err
	}
	all := s.selection
	listed := s.selection.Entries
	for _, e := range more.selection.Entries {
		if _, found := findEntry(listed, e.Name); !found {
			all.Entries = append(all.Entries, e)
			all.Bytes += e.contentBytes()
		}
	}
	sortEntries(all.Entries)
	all.Skipped = slices.DeleteFunc(all.Skipped, func(skipped Skipped) bool {
		_, found := findEntry(all.Entries, skipped.Name)
		return found && skipped.Reason == sendrule.HeldReason
	})
	all.Unmatched = listUnmatched(set.include)
	all.Skipped = append(all.Skipped, more.selection.Skipped...)
	all.Ignored = slices.DeleteFunc(all.Ignored, func(name string) bool {
		_, found := findEntry(all.Entries, name)
		return found
	})
	all.Untracked = slices.DeleteFunc(all.Untracked, func(name string) bool {
		_, found := findEntry(more.selection.Entries, name)
		return found
	})
	return s.limits.Check(all.Files(), all.Bytes)
}

// addWorkingTree adds the files that git lists, and that package sendrule does not leave out.
func (s *selector) addWorkingTree(ctx context.Context, root *os.Root, o TreeOptions) error {
	included, err := parsePatterns(o.Include)
	if err != nil {
		return err
	}
	a := &admission{
		selection: s.selection, examiner: sendrule.NewExaminer(root.Name(), o.Circumstances, included.selects),
		listsIgnored: o.ListIgnored, otherRepositories: map[string]fs.FileInfo{},
	}
	working := &tree.WorkingTree{
		Root: root, ListsIgnored: o.ListIgnored, AllDirs: o.EmptyDirs, IndexModes: s.lacksModes, Skip: s.skipName, Admit: a.admitName,
	}
	s.getsParents = true
	working.Visit = func(name string, info fs.FileInfo, isExecutable bool) error {
		err := s.addEntry(name, info)
		if err == nil && isExecutable && info.Mode().IsRegular() {
			s.selection.Entries[len(s.selection.Entries)-1].Mode |= 0o111
		}
		return err
	}
	err = working.List(ctx)
	s.selection.Repositories = working.Repositories
	s.selection.Ignored = append(working.Ignored, s.selection.Ignored...)
	sortEntries(s.selection.Entries)
	a.finishLists()
	return cmp.Or(err, a.examiner.Err())
}

func sortEntries(entries []Entry) {
	slices.SortFunc(entries, func(a, b Entry) int { return compareNames(a.Name, b.Name) })
}
