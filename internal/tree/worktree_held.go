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
// rules or because they changed while a job follows edits. Such a file is "held": weir does not
// send it until the user adds it to git's index.

// HeldFile is the file, in a repository's own git directory, that lists the held names: formerly
// ignored files that must not be sent. Each name ends with a zero byte. Two special forms match no
// file name, so releases before 0.7.0 skip them:
//   - /NAME is still ignored, and is held in advance while the rules may change. Thus neither
//     an upload nor a crash can come between the change of rules and the hold.
//   - NAME/ is a directory that was ignored. It is sent only if a file in it is.
const HeldFile = "weir-unignored"

// HeldReason tells the user why a held file is not sent, and how to allow sending it.
const HeldReason = "git has stopped ignoring it while weir was running; ignore it again, or git add it to send it"

// NameSet has names in one repository, in the forms of HeldFile. A directory stands for all that is in it.
type NameSet map[string]bool

// Covers reports whether the set has a name, or a directory above it.
func (s NameSet) Covers(name string) bool {
	for ; len(s) > 0 && name != "." && name != "/"; name = path.Dir(name) {
		if s[name] || s["/"+name] {
			return true
		}
	}
	return false
}

func findHeldFile(top string) string { return filepath.Join(gitcmd.FindGitDir(top), HeldFile) }

// ReadHeld returns the held names of the repository at top. Some may be tracked or gone by now.
func ReadHeld(top string) (NameSet, error) {
	text, err := os.ReadFile(findHeldFile(top))
	if err != nil && !IsGone(err) {
		return nil, err
	}
	held := NameSet{}
	for _, name := range strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 }) {
		held[name] = true
	}
	return held, nil
}

// ChangeHeld adds the names for which changes has true, and removes those for which it has false.
func ChangeHeld(ctx context.Context, top string, changes NameSet) error {
	held, err := ReadHeld(top)
	isChanged := func(name string) bool { return held[name] != changes[name] }
	if err != nil || !slices.ContainsFunc(slices.Collect(maps.Keys(changes)), isChanged) { // the usual case needs no lock
		return err
	}
	unlock, err := osfile.Lock(ctx, findHeldFile(top)+".lock", osfile.Exclusive, func() error { return nil })
	if err != nil {
		return err
	}
	defer unlock()
	if held, err = ReadHeld(top); err != nil {
		return err
	}
	maps.Copy(held, changes)
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(held)) {
		if held[name] {
			text = append(append(text, name...), 0)
		}
	}
	return osfile.WriteFile(findHeldFile(top), text, 0o600, osfile.SoleWriter|osfile.Durable)
}

// ListIgnored returns the untracked names that git ignores in the repository at top, in the form /NAME.
func ListIgnored(ctx context.Context, top string) (NameSet, error) {
	names, err := (&gitDir{dir: top}).runLsFiles(ctx, "--ignored", "--directory")
	ignored := NameSet{}
	for _, name := range names {
		// git lists a directory's entries only if no rule matches the directory itself, so hold the
		// entries instead.
		delete(ignored, "/"+path.Dir(name))
		ignored["/"+name] = true
	}
	return ignored, err
}

// ListUntracked returns the untracked files and nested repositories that git does not ignore in the repository at top.
func ListUntracked(ctx context.Context, top string) ([]string, error) {
	return (&gitDir{dir: top}).runLsFiles(ctx)
}

// listFilesAndHeld calls listFiles, and then reads the held names into g.held. This order misses
// none, because a name is held before git stops ignoring it.
func (g *gitDir) listFilesAndHeld(ctx context.Context) (names []string, isTop bool, err error) {
	names, isTop, err = g.listFiles(ctx)
	if top, prefix := gitcmd.FindTopAndPrefix(g.dir); err == nil && top != "" && g.scratch == "" {
		g.prefix = prefix
		g.held, err = ReadHeld(top)
	}
	return names, isTop, err
}

func (g *gitDir) isHeld(name string) bool {
	return len(g.held) > 0 && (g.held.Covers(g.prefix+name) || g.held[g.prefix+name+"/"])
}

// dropHeld takes the held names out of a listing, unless git tracks them, and passes them to skip.
func (g *gitDir) dropHeld(ctx context.Context, names []string, skip func(name string)) ([]string, error) {
	if !slices.ContainsFunc(names, g.isHeld) {
		return names, nil
	}
	out, err := g.runGit(ctx, "", "ls-files", "-z", "--cached")
	if err != nil {
		return nil, err
	}
	isTracked := map[string]bool{}
	for name := range strings.SplitSeq(out, "\x00") {
		isTracked[name] = true
	}
	var kept []string
	for _, name := range names {
		if g.isHeld(name) && !isTracked[name] {
			skip(name)
		} else {
			kept = append(kept, name)
		}
	}
	return kept, nil
}
