package liveedit

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/dirwatch"
	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/sendrule"
)

const (
	minPollInterval = 100 * time.Millisecond
	// pollPauseFactor is the ratio of the pause after a poll to the time that the poll took. It keeps the polling of a
	// large tree under 1 % of a core, although a poll uses several cores for a moment.
	pollPauseFactor = 250
	// checkPauseFactor is the same ratio for findSilentWrites, which must not slow down a stream of input lines.
	checkPauseFactor = 20
)

// changeHints tell a Follower which parts of the working tree may have changed.
type changeHints struct {
	names         []string // files to compare: each is in the view, or is not ignored by git
	retried       []string // the names to send even if the files are unchanged; sorted
	needsListing  bool     // names is not enough: the whole tree must be listed
	hasGitChanged bool     // HEAD, the index, a ref or a setting of git may have changed
}

// monitor finds out where a working tree has changed: from the system's file events, or else by polling the times of
// all files. Only awaitChange may be called without the follower's lock.
type monitor struct {
	view     *view
	note     func(line string)
	watcher  atomic.Pointer[dirwatch.Watcher] // nil while the monitor polls
	pollCost atomic.Int64                     // how long the last poll took, in nanoseconds

	pending      changeHints // the next collectHints starts from these hints
	needsWatcher bool        // the watcher is yet to be opened
	nextCheck    time.Time   // when to look for writes that cause no event
	gitDirs      []string
	gitTimes     string          // a digest of the sizes and times of git's files
	isIgnored    map[string]bool // git's answers since the last listing, so that git is asked once for each file
}

func newMonitor(v *view, o FollowOptions) *monitor {
	// The tree may have changed since its upload.
	return &monitor{view: v, note: o.Note, needsWatcher: !o.Polls, pending: changeHints{needsListing: true, hasGitChanged: true}}
}

func (m *monitor) openWatcher() {
	m.needsWatcher = false
	watcher, err := dirwatch.Open()
	if err != nil {
		m.beginPolling(err)
	} else {
		m.watcher.Store(watcher)
	}
	m.watchDirs()
}

func (m *monitor) closeWatcher() {
	if watcher := m.watcher.Swap(nil); watcher != nil {
		watcher.Close()
	}
}

// beginPolling switches from file events to polling. It tells the user why, unless the system does
// not support file events at all.
func (m *monitor) beginPolling(why error) {
	m.closeWatcher()
	if !errors.Is(why, errors.ErrUnsupported) {
		m.note(fmt.Sprintf("between the lines that you enter, edits may take some seconds: %v", why))
	}
}

// watchDirs watches the directories of the latest complete listing, and git's own directories. It
// reports whether any directory was unwatched until now, and so may have changed unnoticed.
func (m *monitor) watchDirs() (hasNewDirs bool) {
	m.isIgnored = map[string]bool{}
	m.gitDirs = listGitDirs(m.view.Repositories)
	watcher := m.watcher.Load()
	if watcher == nil {
		return false
	}
	treeRoot := m.view.Options.Dir
	dirs := append([]string{treeRoot}, m.gitDirs...)
	for i := range m.view.Files {
		if f := &m.view.Files[i]; f.Type == tree.Directory {
			dirs = append(dirs, filepath.Join(treeRoot, f.Name))
		}
	}
	hasNewDirs, err := watcher.SetDirs(dirs)
	if err != nil {
		m.beginPolling(err)
	}
	return hasNewDirs || err != nil
}

// awaitChange returns at the next file event, or when the next poll is due.
func (m *monitor) awaitChange(ctx context.Context) {
	if watcher := m.watcher.Load(); watcher != nil {
		watcher.Wait(ctx)
		return
	}
	_ = retry.Sleep(ctx, max(minPollInterval, pollPauseFactor*time.Duration(m.pollCost.Load()))) // the caller checks ctx
}

// collectHints returns hints for all changes made before the call. Without isThorough, the hints
// may miss changes that cause no event: writes through a hard link or a memory mapping, and new
// files that --include matches in ignored directories.
func (m *monitor) collectHints(ctx context.Context, isThorough bool) (*changeHints, error) {
	if m.needsWatcher {
		m.openWatcher()
	}
	hints := m.pending
	m.pending = changeHints{}
	var err error
	if watcher := m.watcher.Load(); watcher != nil {
		err = m.readEvents(ctx, watcher, &hints)
		if err == nil && isThorough {
			err = m.findSilentWrites(&hints)
		}
	} else {
		err = m.pollTimes(&hints)
	}
	// A change in git needs a full listing, because git's index and ignore rules decide which files
	// are uploaded.
	if !hints.needsListing {
		hints.needsListing = hints.hasGitChanged || (isThorough && m.mayIncludeUnwatched())
	}
	return &hints, err
}

// restoreHints makes the next collectHints cover the changes of a delivery that has failed.
func (m *monitor) restoreHints(hints *changeHints) {
	m.pending = changeHints{needsListing: true, hasGitChanged: hints.hasGitChanged}
}

// mayIncludeUnwatched reports whether --include may match a new file in an ignored directory.
func (m *monitor) mayIncludeUnwatched() bool {
	return slices.ContainsFunc(m.view.Options.Include, func(pattern string) bool {
		dir := path.Dir(pattern)
		if pattern[0] == '!' {
			return false
		}
		isInUnsentDir := dir != "." && tree.Find(m.view.Files, dir) == nil
		return strings.Contains(pattern, "**") || isInUnsentDir
	})
}

// pollTimes finds changes without file events, by comparing the times of the tree's files and of
// the files in .git.
func (m *monitor) pollTimes(hints *changeHints) error {
	startedAt := time.Now()
	gitTimes := describeGitDirs(m.gitDirs)
	hints.hasGitChanged = hints.hasGitChanged || gitTimes != m.gitTimes
	m.gitTimes = gitTimes
	suspects, err := m.view.FindSuspects()
	hints.names = append(hints.names, suspects...)
	m.pollCost.Store(int64(time.Since(startedAt)))
	return err
}

// findSilentWrites compares the times of all files, since a write through a hard link or a memory mapping causes no event.
func (m *monitor) findSilentWrites(hints *changeHints) error {
	startedAt := time.Now()
	if startedAt.Before(m.nextCheck) {
		return nil
	}
	suspects, err := m.view.FindSuspects()
	for _, name := range suspects {
		if upload.IsFileOrLink(tree.Find(m.view.Files, name)) {
			hints.names = append(hints.names, name)
		}
	}
	m.nextCheck = startedAt.Add(checkPauseFactor * time.Since(startedAt))
	return err
}

// readEvents turns the watcher's events into hints.
func (m *monitor) readEvents(ctx context.Context, watcher *dirwatch.Watcher, hints *changeHints) error {
	paths, isComplete := watcher.ReadChanges()
	hints.hasGitChanged = hints.hasGitChanged || !isComplete
	var unknown []string
	for _, file := range paths {
		name := strings.TrimPrefix(file[min(len(file), len(m.view.Options.Dir)):], "/")
		switch {
		case slices.Contains(m.gitDirs, filepath.Dir(file)):
			hints.hasGitChanged = hints.hasGitChanged || isGitState(filepath.Base(file))
		case path.Base(name) == ".git":
			hints.hasGitChanged = true
		// A change to a .gitignore matters even if git ignores that file itself.
		case upload.IsRulesFile(name):
			hints.needsListing = true
		case tree.Find(m.view.Files, name) != nil:
			hints.names = append(hints.names, name)
		default:
			unknown = append(unknown, name)
		}
	}
	if hints.needsListing || hints.hasGitChanged {
		return nil
	}
	return m.addUnknownNames(ctx, unknown, hints)
}

// addUnknownNames handles events for names that the view does not have, and adds the names that git does not ignore.
// Most such names are an editor's temporary files, which are gone again, or the ignored outputs of a local build.
func (m *monitor) addUnknownNames(ctx context.Context, names []string, hints *changeHints) error {
	toCheck := map[*gitexport.Repository][]string{}
	for _, name := range names {
		info, err := m.view.Options.StatName(name)
		if tree.IsGone(err) && !m.view.unlisted[name] {
			continue
		}
		r := gitexport.FindRepository(m.view.Repositories, name)
		if err != nil || r == nil || m.view.Options.MayInclude(name) {
			hints.needsListing = true
			return nil
		}
		if info.IsDir() || !m.isIgnored[name] {
			toCheck[r] = append(toCheck[r], name[len(r.Prefix):])
		}
	}
	for r, names := range toCheck {
		matchesRule, err := tree.FindIgnoredByRules(ctx, r.Dir, names)
		var isIgnored map[string]bool
		if err == nil && len(matchesRule) > 0 {
			isIgnored, err = tree.FindIgnored(ctx, r.Dir, names)
		}
		// git fails, for example, if a symlink has just replaced the files' directory.
		if err != nil {
			hints.needsListing = true
			return ctx.Err()
		}
		ignored := tree.NameSet{}
		for _, name := range names {
			if !matchesRule[name] {
				hints.names = append(hints.names, r.Prefix+name)
				continue
			}
			// A rule matches, but the index has this name or files below it. Only a full listing
			// can tell whether git tracks exactly this name.
			if !isIgnored[name] {
				hints.needsListing = true
				continue
			}
			info, err := m.view.Options.StatName(r.Prefix + name)
			// Cache the answer only for files, because the rule may match only directories.
			m.isIgnored[r.Prefix+name] = err == nil && !info.IsDir()
			ignored[tree.HeldInAdvance(name)] = true
		}
		// Hold the ignored names for the sake of other uploads. An error does not matter here,
		// because this follower checks wasIgnored.
		_ = tree.ChangeStillIgnored(ctx, r.Dir, ignored)
	}
	return nil
}

// listGitDirs returns the directories in which git keeps HEAD, the index, the refs and the settings of the repositories.
func listGitDirs(repositories []gitexport.Repository) (dirs []string) {
	for _, r := range repositories {
		own, err := upload.ResolveDir(gitcmd.FindGitDir(r.Dir))
		if err != nil { // exporting the repository reports this error
			continue
		}
		common := own
		// A file commondir means that this is a linked worktree, which shares the main .git.
		if text, err := os.ReadFile(filepath.Join(own, "commondir")); err == nil {
			common = strings.TrimSpace(string(text))
			if !filepath.IsAbs(common) {
				common = filepath.Join(own, common)
			}
		}
		dirs = append(dirs, own, common, filepath.Join(common, "info"), filepath.Join(own, "reftable"), filepath.Join(common, "reftable"))
		_ = filepath.WalkDir(filepath.Join(common, "refs"), func(dir string, entry fs.DirEntry, err error) error { // the callback returns no error
			if err == nil && entry.IsDir() {
				dirs = append(dirs, dir)
			}
			return nil
		})
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// isGitState reports whether a file in one of git's directories may affect the export. Lock files
// and weir's own files do not.
func isGitState(base string) bool {
	isOwn := strings.Contains(base, "weir-workspace") || strings.Contains(base, tree.StillIgnoredFile) || strings.Contains(base, sendrule.WrittenFile)
	return !strings.HasSuffix(base, ".lock") && !isOwn
}

// describeGitDirs returns a digest of the sizes and times of git's files, which changes when git's state does.
func describeGitDirs(dirs []string) string {
	var times []any
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // not every repository has all these directories
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil && isGitState(entry.Name()) {
				times = append(times, entry.Name(), info.Size(), info.ModTime().UnixNano())
			}
		}
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, times...)))
}
