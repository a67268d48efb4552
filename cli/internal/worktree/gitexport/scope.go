package gitexport

import (
	"path/filepath"
)

// Scope says what a job gets beyond the usual export of a repository.
type Scope struct {
	AllRefs    bool // every ref except the stash, and FETCH_HEAD
	OnlyPushed bool // AllRefs adds only the refs whose commits count as pushed
	// Bases are the names of refs and the commit hashes with which a build may compare HEAD. With AllRefs,
	// their files are sent. Those that the repository lacks are ignored.
	Bases    []string
	AllFiles bool // all older files, except the withdrawn ones

	addedFiles addedFiles
}

// addedFiles says which files Scope.AllRefs adds at most. Each value is a step of narrowing, and so adds
// fewer files than the one before. Exports store these numbers.
type addedFiles int

const (
	filesOfHistories addedFiles = iota // all files of the refs, if HEAD has all of its own
	filesOfTips                        // those at the tip of each ref
	filesOfBases                       // those of the bases, or all within maxOlderBytes
	noAddedFiles
)

// FindDir returns the directory for the state of exports with this scope. An export keeps objects
// that it no longer needs, so a narrower scope must not reuse that of a wider one.
func (s Scope) FindDir(stateDir string) string {
	if s.OnlyPushed {
		stateDir = filepath.Join(stateDir, "only-pushed")
	}
	switch {
	case s.AllRefs && s.AllFiles:
		return filepath.Join(stateDir, "all-refs-and-files")
	case s.AllFiles:
		return filepath.Join(stateDir, "all-files")
	case s.AllRefs:
		names := [...]string{filesOfHistories: "all-refs", filesOfTips: "all-tips", filesOfBases: "all-bases", noAddedFiles: "all-commits"}
		return filepath.Join(stateDir, names[s.addedFiles])
	}
	return stateDir
}

// narrowScope returns the scope to try after an export has failed that had the given files.
func (s Scope) narrowScope(failed addedFiles) Scope {
	s.addedFiles = min(max(s.addedFiles, failed)+1, noAddedFiles)
	return s
}

// CanNarrow reports whether the scope has files that a job can go without. It never goes without a ref,
// or without the files that its user has asked for.
func (s Scope) CanNarrow() bool { return s.AllRefs && !s.AllFiles && s.addedFiles < noAddedFiles }

// NarrowAfter returns the scope to try after the summarised export has failed, or was too large.
func (s Scope) NarrowAfter(failed Summary) Scope { return s.narrowScope(failed.addedFiles) }
