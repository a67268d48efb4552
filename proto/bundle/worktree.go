package bundle

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/gitcmd"
)

// WorkingTree selects the files in dir that git tracks or would add, also in submodules and nested
// repositories. Like git, it leaves out .git and empty directories. If dir is in no repository, or
// its repository ignores all of it, it is treated like the top of a new one.
func WorkingTree(ctx context.Context, dir string, limits Limits) (*Selection, error) {
	return WorkingTreeWith(ctx, dir, limits, TreeOptions{ListIgnored: true})
}

// TreeOptions are the options of WorkingTreeWith.
type TreeOptions struct {
	// Include has patterns (see CheckPattern) of further files to select, although git ignores them.
	Include     []string
	ListIgnored bool // fill in Selection.Ignored
	EmptyDirs   bool // select them too, unless git ignores them
	Stamps      bool // see Entry.Stamp
}

// WorkingTreeWith is WorkingTree with options.
func WorkingTreeWith(ctx context.Context, dir string, limits Limits, o TreeOptions) (*Selection, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	s := newSelector(root, limits)
	defer s.cursor.close()
	s.hardLinks, s.tree, s.byPath = nil, o, &pathStatter{top: dir}
	if o.Stamps {
		s.stampsBefore = time.Now().Add(-stampAge)
	}
	if _, lookErr := exec.LookPath("git"); lookErr != nil {
		err = s.addWithoutGit(ctx, dir)
	} else {
		err = s.addRepository(ctx, dir, "")
	}
	if err == nil && len(o.Include) > 0 {
		err = s.addIncluded(root, o.Include)
	}
	if err != nil {
		return nil, err
	}
	return s.selection, nil
}

// addIncluded adds what some patterns match, except in .git.
func (s *selector) addIncluded(root *os.Root, patterns []string) error {
	set, err := parsePatterns(patterns)
	if err != nil {
		return err
	}
	more := newSelector(root, s.limits)
	defer more.cursor.close()
	more.hardLinks, more.stampsBefore = nil, s.stampsBefore
	err = more.walkDir("", true, func(name string) (selected, search bool) {
		if hasComponent(name, ".git") {
			return false, false
		}
		return set.classify(name)
	})
	if err != nil {
		return err
	}
	all, listed := s.selection, s.selection.Entries
	for _, e := range more.selection.Entries {
		if _, found := findEntry(listed, e.Name); !found {
			all.Entries, all.Bytes = append(all.Entries, e), all.Bytes+e.contentBytes()
		}
	}
	slices.SortFunc(all.Entries, func(a, b Entry) int { return compareNames(a.Name, b.Name) })
	all.Unmatched, all.Skipped = listUnmatched(set.include), append(all.Skipped, more.selection.Skipped...)
	all.Ignored = slices.DeleteFunc(all.Ignored, func(name string) bool {
		_, found := findEntry(all.Entries, name)
		return found
	})
	return s.limits.Check(all.Files(), all.Bytes)
}

// addRepository adds what git lists in the directory prefix of top.
func (s *selector) addRepository(ctx context.Context, top, prefix string) error {
	place, err := runGit(ctx, filepath.Join(top, prefix), "rev-parse", "--is-inside-work-tree", "--show-prefix")
	// A .git that git cannot use is an error: the tracked files could not be told from ignored ones.
	if err != nil && !isOutsideRepository(err) {
		return err
	}
	if place == "true\n\n" { // git passes over a directory .git that is no repository
		s.selection.Repositories = append(s.selection.Repositories, prefix)
	}
	names, ignored, err := listGitFiles(ctx, filepath.Join(top, prefix), place, s.tree)
	if err != nil {
		return err
	}
	for _, name := range ignored {
		s.selection.Ignored = append(s.selection.Ignored, joinName(prefix, name))
	}
	var executables map[string]bool
	if s.lacksModes {
		if executables, err = listExecutables(ctx, filepath.Join(top, prefix)); err != nil {
			return err
		}
	}
	twins := findTwins(names)
	for _, listed := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		name := joinName(prefix, listed)
		// A file with a merge conflict is listed several times.
		if compareNames(name, s.lastName()) <= 0 || !isValidName(name) && len(name) <= maxNameBytes || hasComponent(name, ".git") {
			continue
		}
		info, err := s.statName(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotDirectory) {
			if err := s.addEmptiedDir(name); err != nil { // it is tracked, but deleted
				return err
			}
			continue
		}
		if twin := twins[listed]; err == nil && twin != "" && s.hasOtherSpelling(name) {
			s.skipName(name, fmt.Sprintf("git also has %q, and this file system keeps only one file for both names", joinName(prefix, twin)))
			continue
		}
		if err == nil {
			err = s.addEntry(name, info)
		}
		if err == nil && executables[listed] && info.Mode().IsRegular() {
			s.selection.Entries[len(s.selection.Entries)-1].Mode |= 0o111
		}
		if err == nil && info.IsDir() && hasFile(filepath.Join(top, name), ".git") {
			err = s.addRepository(ctx, top, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addEmptiedDir adds the nearest directory above a deleted file, if empty ones are wanted.
func (s *selector) addEmptiedDir(name string) error {
	for dir, _ := splitName(name); s.tree.EmptyDirs && !isWithin(s.lastName(), dir); dir, _ = splitName(dir) {
		if info, err := s.statName(dir); err == nil && info.IsDir() {
			return s.addEntry(dir, info)
		}
	}
	return nil
}

// addWithoutGit adds everything, unless there is a sign that some files should stay private.
func (s *selector) addWithoutGit(ctx context.Context, dir string) error {
	var needsGit string
	if dir, err := filepath.Abs(dir); err == nil {
		for ; needsGit == "" && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			if hasFile(dir, ".git") {
				needsGit = filepath.Join(dir, ".git")
			}
		}
	}
	err := s.walkDir("", true, func(name string) (bool, bool) {
		if _, base := splitName(name); needsGit == "" && (base == ".gitignore" || base == ".git") {
			needsGit = filepath.Join(dir, name)
		}
		proceed := needsGit == "" && ctx.Err() == nil
		return proceed, proceed
	})
	if needsGit != "" {
		return fmt.Errorf("found %s, but git is not installed: install it, so that weir can tell which files to ignore", needsGit)
	}
	return errors.Join(err, ctx.Err())
}

func hasFile(dir, base string) bool {
	_, err := os.Lstat(filepath.Join(dir, base))
	return err == nil
}

// listGitFiles returns the sorted names of the files, submodules and nested repositories in dir, and of
// what git ignores there. place is what git rev-parse has said of dir.
func listGitFiles(ctx context.Context, dir, place string, o TreeOptions) (names, ignored []string, err error) {
	if prefix, inRepository := strings.CutPrefix(place, "true\n"); inRepository {
		if o.EmptyDirs {
			names, err = listWithEmptyDirs(ctx, dir)
		} else {
			names, err = runLsFiles(ctx, dir, nil, "--cached")
		}
		if err != nil {
			return nil, nil, err
		}
		isIgnored := slices.Equal(names, []string{"."}) // a submodule that is not checked out
		if len(names) == 0 && prefix != "\n" {
			_, err := runGit(ctx, dir, "check-ignore", "--quiet", ".")
			isIgnored = err == nil
		}
		if !isIgnored {
			if o.ListIgnored {
				ignored, err = listIgnored(ctx, dir, nil)
			}
			return names, ignored, err
		}
	}
	gitDir, err := os.MkdirTemp("", "weir-git-")
	if err != nil {
		return nil, nil, err
	}
	defer func(made string) { _ = os.RemoveAll(made) }(gitDir) // nothing depends on it
	if gitDir, err = filepath.Abs(gitDir); err != nil {
		return nil, nil, err
	}
	if _, err := runGit(ctx, gitDir, "init", "--quiet", "--bare", "--template="); err != nil {
		return nil, nil, err
	}
	asNewRepository := []string{"--git-dir=" + gitDir, "--work-tree=."}
	if names, err = runLsFiles(ctx, dir, asNewRepository, "--cached"); err == nil && o.ListIgnored {
		ignored, err = listIgnored(ctx, dir, asNewRepository)
	}
	return names, ignored, err
}

// listWithEmptyDirs returns the files that git tracks or would add, and all untracked directories that it does not ignore.
func listWithEmptyDirs(ctx context.Context, dir string) (names []string, err error) {
	out, err := runGit(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--directory")
	var untracked []string
	for name := range strings.SplitSeq(strings.TrimSuffix(out, "\x00"), "\x00") {
		if name, isDir := strings.CutSuffix(name, "/"); isDir {
			untracked = append(untracked, name)
		} else if name != "" {
			names = append(names, name)
		}
	}
	const batch = 100 // a command line has a limit
	for dirs := range slices.Chunk(untracked, batch) {
		literal, paths := []string{"--literal-pathspecs"}, append([]string{"--"}, dirs...)
		files, filesErr := runLsFiles(ctx, dir, literal, paths...)
		ignored, ignoredErr := runLsFiles(ctx, dir, literal, append([]string{"--ignored", "--directory"}, paths...)...)
		names, err = append(names, files...), cmp.Or(err, filesErr, ignoredErr)
		for _, top := range dirs {
			names = append(names, top)
			_ = fs.WalkDir(os.DirFS(dir), top, func(name string, d fs.DirEntry, err error) error { // git has reported what cannot be read
				if err != nil || !d.IsDir() {
					return nil
				}
				if _, isIgnored := slices.BinarySearchFunc(ignored, name, compareNames); isIgnored || hasFile(filepath.Join(dir, name), ".git") {
					return fs.SkipDir
				}
				names = append(names, name)
				return nil
			})
		}
	}
	slices.SortFunc(names, compareNames)
	return slices.Compact(names), err
}

// listIgnored returns what git ignores in dir, without the content of directories that it ignores whole.
// The list is only for a note, so the only error is the end of ctx.
func listIgnored(ctx context.Context, dir string, gitOptions []string) (ignored []string, err error) {
	names, err := runLsFiles(ctx, dir, gitOptions, "--ignored", "--directory")
	if err != nil || slices.Contains(names, ".") { // git cannot shorten the list inside an ignored directory
		names, _ = runLsFiles(ctx, dir, gitOptions, "--ignored")
	}
	for _, name := range names {
		if len(ignored) == 0 || !isWithin(name, ignored[len(ignored)-1]) {
			ignored = append(ignored, name)
		}
	}
	return ignored, ctx.Err()
}

func isOutsideRepository(err error) bool {
	return strings.Contains(err.Error(), "not a git repository (or any")
}

// listExecutables returns the files in dir that are executable in git's index, if there is one.
func listExecutables(ctx context.Context, dir string) (map[string]bool, error) {
	out, err := runGit(ctx, dir, "ls-files", "-z", "--stage")
	if err != nil && !isOutsideRepository(err) {
		return nil, err
	}
	names := map[string]bool{}
	for line := range strings.SplitSeq(out, "\x00") {
		if _, name, _ := strings.Cut(line, "\t"); strings.HasPrefix(line, "100755 ") {
			names[name] = true
		}
	}
	return names, nil
}

func runLsFiles(ctx context.Context, dir string, gitOptions []string, options ...string) ([]string, error) {
	out, err := runGit(ctx, dir, slices.Concat(gitOptions, []string{"ls-files", "-z", "--others", "--exclude-standard"}, options)...)
	var names []string
	for name := range strings.SplitSeq(out, "\x00") {
		if name != "" {
			names = append(names, strings.TrimSuffix(name, "/"))
		}
	}
	slices.SortFunc(names, compareNames)
	return names, err
}

func runGit(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := gitcmd.New(ctx, dir, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	message := strings.TrimSpace(stderr.String())
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err != nil && message == "":
		return "", fmt.Errorf("list the files in %s: git: %w", dir, err)
	// Git only warns of a directory or .gitignore that it cannot read. The list would be wrong.
	case err != nil, strings.Contains(message, "could not open directory"), strings.Contains(message, ".gitignore': Permission denied"):
		return "", fmt.Errorf("list the files in %s: git: %s", dir, message)
	}
	return string(out), nil
}
