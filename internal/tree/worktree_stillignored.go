package tree

import (
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
)

// git may stop ignoring one of the user's files, such as a .env, because a job changed the ignore
// rules or because they changed while a job follows edits. weir treats such a file as still
// ignored: it does not send the file until the user adds it to git's index. The manual calls it a
// held file.

// StillIgnoredFile is the file, in a repository's own git directory, that lists the names which weir
// treats as still ignored. Each HeldEntry in it ends with a zero byte.
const StillIgnoredFile = "weir-unignored"

// HeldEntry is an entry of StillIgnoredFile. HeldFile, HeldInAdvance and HeldDir make its three forms.
type HeldEntry string

// HeldFile returns the entry for a file that git has stopped ignoring.
func HeldFile(name string) HeldEntry { return HeldEntry(name) }

// HeldInAdvance returns the entry for a name that git ignores too. It is listed while the rules may change,
// so that neither an upload nor a crash can come between the change of rules and the listing.
func HeldInAdvance(name string) HeldEntry { return HeldEntry("/" + name) }

// HeldDir returns the entry for a directory that was ignored. It is sent only if a file in it is.
func HeldDir(name string) HeldEntry { return HeldEntry(name + "/") }

// Name returns the name that the entry was made from.
func (e HeldEntry) Name() string { return strings.Trim(string(e), "/") }

// IsInAdvance reports whether HeldInAdvance has made the entry.
func (e HeldEntry) IsInAdvance() bool { return strings.HasPrefix(string(e), "/") }

// NameSet has names in one repository. A directory stands for all that is in it.
type NameSet map[HeldEntry]bool

// Covers reports whether the set has a name, or a directory above it.
func (s NameSet) Covers(name string) bool {
	for ; len(s) > 0 && name != "." && name != "/"; name = path.Dir(name) {
		if s[HeldFile(name)] || s[HeldInAdvance(name)] {
			return true
		}
	}
	return false
}

func findStillIgnoredFile(repoRoot string) string {
	return filepath.Join(gitcmd.FindGitDir(repoRoot), StillIgnoredFile)
}

// ReadStillIgnored returns the still ignored names of a repository. Some may be tracked or gone by now.
func ReadStillIgnored(repoRoot string) (NameSet, error) {
	text, err := os.ReadFile(findStillIgnoredFile(repoRoot))
	if err != nil && !IsGone(err) {
		return nil, err
	}
	stillIgnored := NameSet{}
	for _, entry := range strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 }) {
		stillIgnored[HeldEntry(entry)] = true
	}
	return stillIgnored, nil
}

// ChangeStillIgnored adds the names for which changes has true, and removes those for which it has false.
func ChangeStillIgnored(ctx context.Context, repoRoot string, changes NameSet) error {
	stillIgnored, err := ReadStillIgnored(repoRoot)
	isChanged := func(entry HeldEntry) bool { return stillIgnored[entry] != changes[entry] }
	if err != nil || !slices.ContainsFunc(slices.Collect(maps.Keys(changes)), isChanged) { // the usual case needs no lock
		return err
	}
	unlock, err := osfile.Lock(ctx, findStillIgnoredFile(repoRoot)+".lock", osfile.Exclusive, func() error { return nil })
	if err != nil {
		return err
	}
	defer unlock()
	if stillIgnored, err = ReadStillIgnored(repoRoot); err != nil {
		return err
	}
	maps.Copy(stillIgnored, changes)
	var text []byte
	for _, entry := range slices.Sorted(maps.Keys(stillIgnored)) {
		if stillIgnored[entry] {
			text = append(append(text, entry...), 0)
		}
	}
	return osfile.WriteFile(findStillIgnoredFile(repoRoot), text, 0o600, osfile.SoleWriter|osfile.Durable)
}

// ListIgnored returns the untracked names that git ignores in a repository, each as HeldInAdvance.
func ListIgnored(ctx context.Context, repoRoot string) (NameSet, error) {
	names, err := (&gitDir{dir: repoRoot}).runLsFiles(ctx, "--ignored", "--directory")
	ignored := NameSet{}
	for _, name := range names {
		// git lists a directory's entries only if no rule matches the directory itself, so list the
		// entries instead.
		delete(ignored, HeldInAdvance(path.Dir(name)))
		ignored[HeldInAdvance(name)] = true
	}
	return ignored, err
}

// ListUnignored is like ListUntracked, but also returns the tracked names.
func ListUnignored(ctx context.Context, repoRoot string) ([]string, error) {
	return (&gitDir{dir: repoRoot}).listTrackedAndUntracked(ctx)
}

// ListUntracked returns the untracked files and nested repositories that git does not ignore in a repository.
func ListUntracked(ctx context.Context, repoRoot string) ([]string, error) {
	return (&gitDir{dir: repoRoot}).runLsFiles(ctx)
}

// SummarizeUntracked is like ListUntracked, but as in git status, a directory without tracked files stands for its content.
func SummarizeUntracked(ctx context.Context, repoRoot string) ([]string, error) {
	return (&gitDir{dir: repoRoot}).runLsFiles(ctx, "--directory")
}

// listFilesAndStillIgnored calls listFiles, and then reads g.stillIgnored. This order misses no
// name, because a name is listed before git stops ignoring it.
func (g *gitDir) listFilesAndStillIgnored(ctx context.Context) (names []string, isRepoRoot bool, err error) {
	names, isRepoRoot, err = g.listFiles(ctx)
	if repoRoot, prefix := gitcmd.FindRootAndPrefix(g.dir); err == nil && repoRoot != "" && g.scratch == "" {
		g.prefix = prefix
		g.stillIgnored, err = ReadStillIgnored(repoRoot)
	}
	return names, isRepoRoot, err
}

func (g *gitDir) isStillIgnored(name string) bool {
	return len(g.stillIgnored) > 0 && (g.stillIgnored.Covers(g.prefix+name) || g.stillIgnored[HeldDir(g.prefix+name)])
}
