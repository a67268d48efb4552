package tree

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/git/gitcmd"
)

// gitDir asks git about a directory.
type gitDir struct {
	dir     string
	scratch string // a temporary empty repository, used if dir is in none or is ignored by its own

	isUntracked map[string]bool // the names from listFiles that are not in git's index

	stillIgnored NameSet // names from StillIgnoredFile; set by listFilesAndStillIgnored
	prefix       string  // path from the repository's root to dir, which the names in stillIgnored start with
}

func (g *gitDir) close() {
	if g.scratch != "" {
		_ = os.RemoveAll(g.scratch) // nothing depends on it
	}
}

// listFiles returns the sorted names of the files, submodules and nested repositories, and whether the directory
// is the root of a repository.
func (g *gitDir) listFiles(ctx context.Context) (names []string, isRepoRoot bool, err error) {
	var listErr error
	var listing sync.WaitGroup
	listing.Go(func() { names, listErr = g.listTrackedAndUntracked(ctx) })
	place, err := g.runGit(ctx, "", "rev-parse", "--is-inside-work-tree", "--show-prefix")
	listing.Wait()
	// A .git that git cannot use is an error: the tracked files could not be told from ignored ones.
	if err != nil && !isOutsideRepository(err) {
		return nil, false, err
	}
	isRepoRoot = place == "true\n\n" // Ask git, which skips a .git directory that is not a repository.
	if strings.HasPrefix(place, "true\n") {
		isIgnored := slices.Equal(names, []string{"."}) // a submodule that is not checked out
		if len(names) == 0 && !isRepoRoot {
			_, err := g.runGit(ctx, "", "check-ignore", "--quiet", ".")
			isIgnored = err == nil
		}
		if listErr != nil || !isIgnored {
			return names, isRepoRoot, listErr
		}
	}
	if err := g.makeScratchRepository(ctx); err != nil {
		return nil, false, err
	}
	names, err = g.listTrackedAndUntracked(ctx)
	return names, false, err
}

func (g *gitDir) makeScratchRepository(ctx context.Context) error {
	temp, err := filepath.Abs(os.TempDir())
	if err != nil {
		return err
	}
	if g.scratch, err = os.MkdirTemp(temp, "weir-git-"); err != nil {
		return err
	}
	_, err = (&gitDir{dir: g.scratch}).runGit(ctx, "", "init", "--quiet", "--bare", "--template=")
	return err
}

func isOutsideRepository(err error) bool {
	return strings.Contains(err.Error(), "not a git repository (or any")
}

// listIgnored returns the names that git ignores, without the content of wholly ignored
// directories. It drops errors, because the list is only used for a note to the user.
func (g *gitDir) listIgnored(ctx context.Context) (ignored []string) {
	names, err := g.runLsFiles(ctx, "--ignored", "--directory")
	if err != nil || slices.Contains(names, ".") { // git cannot shorten the list inside an ignored directory
		names, _ = g.runLsFiles(ctx, "--ignored")
	}
	for _, name := range names {
		if len(ignored) == 0 || !IsWithin(name, ignored[len(ignored)-1]) {
			ignored = append(ignored, name)
		}
	}
	return ignored
}

// listExecutables returns the files that are executable in git's index.
func (g *gitDir) listExecutables(ctx context.Context) (map[string]bool, error) {
	out, err := g.runGit(ctx, "", "ls-files", "-z", "--stage")
	names := map[string]bool{}
	for line := range strings.SplitSeq(out, "\x00") {
		about, name, _ := strings.Cut(line, "\t")
		if strings.HasPrefix(about, "100755 ") {
			names[name] = true
		}
	}
	return names, err
}

// listTrackedAndUntracked returns the sorted names that git tracks or would add, and sets g.isUntracked.
func (g *gitDir) listTrackedAndUntracked(ctx context.Context) (names []string, err error) {
	names, g.isUntracked, err = g.runTaggedLsFiles(ctx, "--cached")
	return names, err
}

func (g *gitDir) runLsFiles(ctx context.Context, options ...string) ([]string, error) {
	names, _, err := g.runTaggedLsFiles(ctx, options...)
	return names, err
}

func (g *gitDir) runTaggedLsFiles(ctx context.Context, options ...string) (names []string, isUntracked map[string]bool, err error) {
	isUntracked = map[string]bool{}
	out, err := g.runGit(ctx, "", append([]string{"ls-files", "-z", "-t", "--others", "--exclude-standard"}, options...)...)
	for line := range strings.SplitSeq(out, "\x00") {
		tag, name, ok := strings.Cut(strings.TrimSuffix(line, "/"), " ")
		if !ok {
			continue
		}
		names = append(names, name)
		if tag == "?" {
			isUntracked[name] = true
		}
	}
	slices.SortFunc(names, CompareNames)
	return slices.Compact(names), isUntracked, err // a file with a merge conflict is listed several times
}

// runGit runs git in the directory. It tries again if a directory was moved or removed just as git
// was about to read it.
func (g *gitDir) runGit(ctx context.Context, input string, args ...string) (out string, err error) {
	const tries = 3
	for range tries {
		out, err = g.runGitOnce(ctx, input, args...)
		if err == nil || !hasDirVanished(err.Error()) {
			break
		}
	}
	return out, err
}

func hasDirVanished(message string) bool {
	isGone := strings.Contains(message, "': No such file or directory") || strings.Contains(message, "': Not a directory")
	return isGone && strings.Contains(message, "could not open directory")
}

func (g *gitDir) runGitOnce(ctx context.Context, input string, args ...string) (string, error) {
	if g.scratch != "" {
		args = append([]string{"--git-dir=" + g.scratch, "--work-tree=."}, args...)
	}
	var out, errs strings.Builder
	cmd := gitcmd.New(ctx, g.dir, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if input != "" {
		cmd.Stdin = strings.NewReader(input)
	}
	err := cmd.Run()
	message := strings.TrimSpace(errs.String())
	// git only warns of a directory or .gitignore that it cannot read. The list would be wrong.
	isIncomplete := strings.Contains(message, "could not open directory") || strings.Contains(message, ".gitignore': Permission denied")
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case isIncomplete:
		return "", fmt.Errorf("list the files in %s: git: %s", g.dir, message)
	case err != nil:
		return "", &gitError{dir: g.dir, message: message, err: err}
	}
	return out.String(), nil
}

type gitError struct {
	dir, message string
	err          error
}

func (e *gitError) Error() string {
	if e.message == "" {
		return fmt.Sprintf("list the files in %s: git: %v", e.dir, e.err)
	}
	return fmt.Sprintf("list the files in %s: git: %s", e.dir, e.message)
}

func (e *gitError) Unwrap() error { return e.err }
