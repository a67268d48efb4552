package tree

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/gitcmd"
)

// A job's changes may make git stop ignoring a file of the user's, such as a .env. That file is then held: it does not
// belong to the working tree until the user adds it to git's index.

// HeldFile is the file in a repository's own git directory that lists its held names. Each ends with a zero byte.
const HeldFile = "weir-unignored"

// HeldReason says why a held file is not sent, and how to consent.
const HeldReason = "a command has made git stop ignoring it; ignore it again, or git add it to send it"

// NameSet has names in one repository. A directory stands for all that is in it.
type NameSet map[string]bool

// Covers reports whether the set has a name, or a directory above it.
func (s NameSet) Covers(name string) bool {
	for ; len(s) > 0 && name != "." && name != "/"; name = path.Dir(name) {
		if s[name] {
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

// LockHeld waits until no other process may change the held names of the repository at top.
func LockHeld(ctx context.Context, top string) (unlock func(), err error) {
	return fsutil.Lock(ctx, findHeldFile(top)+".lock", fsutil.Exclusive, func() error { return nil })
}

// WriteHeld needs the lock of LockHeld. An empty list stays on disk, so that a listing notices each change.
func WriteHeld(top string, held NameSet) error {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(held)) {
		text = append(append(text, name...), 0)
	}
	return fsutil.WriteFile(findHeldFile(top), text, 0o600, fsutil.SoleWriter|fsutil.Durable)
}

// ListIgnored returns the untracked names that git ignores in the repository at top.
func ListIgnored(ctx context.Context, top string) (NameSet, error) {
	names, err := (&gitDir{dir: top}).runLsFiles(ctx, "--ignored", "--directory")
	ignored := NameSet{}
	for _, name := range names {
		ignored[name] = true
	}
	return ignored, err
}

// ListUntracked returns the untracked files and nested repositories that git does not ignore in the repository at top.
func ListUntracked(ctx context.Context, top string) ([]string, error) {
	return (&gitDir{dir: top}).runLsFiles(ctx)
}

// listFilesAndHeld is listFiles, and also reads the held names. A write-back holds all ignored names before it changes
// a rule, and lets go afterwards, so git is asked again if the list has changed meanwhile.
func (g *gitDir) listFilesAndHeld(ctx context.Context) (names []string, isTop bool, err error) {
	top, prefix := gitcmd.FindTopAndPrefix(g.dir)
	if top == "" {
		return g.listFiles(ctx)
	}
	for {
		before, _ := os.Stat(findHeldFile(top)) // ReadHeld reports why it failed
		names, isTop, err = g.listFiles(ctx)
		if err != nil || g.scratch != "" {
			return names, isTop, err
		}
		g.prefix = prefix
		g.held, err = ReadHeld(top)
		after, statErr := os.Stat(findHeldFile(top))
		if err != nil || errors.Is(statErr, fs.ErrNotExist) || isSameFileVersion(before, after) {
			return names, isTop, err
		}
	}
}

func isSameFileVersion(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

func (g *gitDir) isHeld(name string) bool { return len(g.held) > 0 && g.held.Covers(g.prefix+name) }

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
