package upload

import (
	"context"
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

	"github.com/weirbuild/weir/cli/internal/dirwatch"
	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/tree"
)

const (
	minPollInterval = 100 * time.Millisecond
	// pollPauseFactor keeps the polling of a large tree under 1 % of a core, even though it uses several for a moment.
	pollPauseFactor = 250
	// checkPauseFactor keeps the checks for writes without an event from slowing down a stream of lines.
	checkPauseFactor = 20
)

// news say where a follower must look.
type news struct {
	names         []string // that the view has, or that git does not ignore
	retried       []string // those of them that are sent even if they are unchanged; sorted
	needsListing  bool
	hasGitChanged bool
}

// monitor finds out where a working tree has changed: from the system's events, or else by asking for the times of all
// files. Only awaitChange may be called without the follower's lock.
type monitor struct {
	view     *view
	note     func(line string)
	watcher  atomic.Pointer[dirwatch.Watcher] // nil: it polls
	pollCost atomic.Int64                     // in nanoseconds

	unread       news
	needsWatcher bool
	nextCheck    time.Time // see findSilentWrites
	gitDirs      []string
	gitTimes     string          // see describeGitDirs
	isIgnored    map[string]bool // some files, since the last listing
}

func newMonitor(v *view, o FollowOptions) *monitor {
	// The tree may have changed since its upload.
	return &monitor{view: v, note: o.Note, needsWatcher: !o.Polls, unread: news{needsListing: true, hasGitChanged: true}}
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

func (m *monitor) beginPolling(why error) {
	m.closeWatcher()
	if !errors.Is(why, errors.ErrUnsupported) {
		m.note(fmt.Sprintf("between the lines that you enter, edits may take some seconds: %v", why))
	}
}

// watchDirs is called after each complete listing. It reports whether a directory may have changed unnoticed.
func (m *monitor) watchDirs() (hasNewDirs bool) {
	m.isIgnored = map[string]bool{}
	m.gitDirs = listGitDirs(m.view.repositories)
	watcher := m.watcher.Load()
	if watcher == nil {
		return false
	}
	top := m.view.options.Dir
	dirs := append([]string{top}, m.gitDirs...)
	for i := range m.view.files {
		if f := &m.view.files[i]; f.Type == tree.Directory {
			dirs = append(dirs, filepath.Join(top, f.Name))
		}
	}
	hasNewDirs, err := watcher.SetDirs(dirs)
	if err != nil {
		m.beginPolling(err)
	}
	return hasNewDirs || err != nil
}

// awaitChange returns when it is time for another look.
func (m *monitor) awaitChange(ctx context.Context) {
	if watcher := m.watcher.Load(); watcher != nil {
		watcher.Wait(ctx)
		return
	}
	_ = retry.Sleep(ctx, max(minPollInterval, pollPauseFactor*time.Duration(m.pollCost.Load()))) // the caller asks ctx
}

// collectNews covers all that has happened before the call. Unless isThorough, it may miss new files of --include.
func (m *monitor) collectNews(ctx context.Context, isThorough bool) (*news, error) {
	if m.needsWatcher {
		m.openWatcher()
	}
	n := m.unread
	m.unread = news{}
	var err error
	if watcher := m.watcher.Load(); watcher != nil {
		err = m.readEvents(ctx, watcher, &n)
		if err == nil && isThorough {
			err = m.findSilentWrites(&n)
		}
	} else {
		err = m.pollTimes(&n)
	}
	// git's index and rules decide which files belong.
	n.needsListing = n.needsListing || n.hasGitChanged || (isThorough && m.mayIncludeUnwatched())
	return &n, err
}

// restoreNews is for those that could not be delivered.
func (m *monitor) restoreNews(n *news) {
	m.unread = news{needsListing: true, hasGitChanged: n.hasGitChanged}
}

// mayIncludeUnwatched reports whether --include may match a new file in an ignored directory.
func (m *monitor) mayIncludeUnwatched() bool {
	return slices.ContainsFunc(m.view.options.Include, func(pattern string) bool {
		dir := path.Dir(pattern)
		return pattern[0] != '!' && (strings.Contains(pattern, "**") || (dir != "." && tree.Find(m.view.files, dir) == nil))
	})
}

// mayInclude reports whether --include may match a name, or something below it.
func (m *monitor) mayInclude(name string) bool {
	return slices.ContainsFunc(m.view.options.Include, func(pattern string) bool {
		pattern = path.Clean(pattern)
		return strings.ContainsAny(pattern, `*?[{\`) || tree.IsWithin(name, pattern) || tree.IsWithin(pattern, name)
	})
}

func (m *monitor) pollTimes(n *news) (err error) {
	startedAt := time.Now()
	gitTimes := describeGitDirs(m.gitDirs)
	n.hasGitChanged = n.hasGitChanged || gitTimes != m.gitTimes
	m.gitTimes = gitTimes
	n.names, err = m.view.findSuspects()
	m.pollCost.Store(int64(time.Since(startedAt)))
	return err
}

// findSilentWrites asks for the times of all files, since a write through a hard link or a memory mapping causes no event.
func (m *monitor) findSilentWrites(n *news) error {
	startedAt := time.Now()
	if startedAt.Before(m.nextCheck) {
		return nil
	}
	suspects, err := m.view.findSuspects()
	for _, name := range suspects {
		if isFileOrLink(tree.Find(m.view.files, name)) {
			n.names = append(n.names, name)
		}
	}
	m.nextCheck = startedAt.Add(checkPauseFactor * time.Since(startedAt))
	return err
}

func (m *monitor) readEvents(ctx context.Context, watcher *dirwatch.Watcher, n *news) error {
	paths, isComplete := watcher.ReadChanges()
	n.hasGitChanged = n.hasGitChanged || !isComplete
	var unknown []string
	for _, file := range paths {
		name := strings.TrimPrefix(file[min(len(file), len(m.view.options.Dir)):], "/")
		switch {
		case slices.Contains(m.gitDirs, filepath.Dir(file)):
			n.hasGitChanged = n.hasGitChanged || isGitState(filepath.Base(file))
		case path.Base(name) == ".git":
			n.hasGitChanged = true
		case isRulesFile(name): // it may ignore itself
			n.needsListing = true
		case tree.Find(m.view.files, name) != nil:
			n.names = append(n.names, name)
		default:
			unknown = append(unknown, name)
		}
	}
	if n.needsListing || n.hasGitChanged {
		return nil
	}
	return m.addUnknownNames(ctx, unknown, n)
}

// addUnknownNames adds those of some names that may belong to the tree, or have left it. Most are an
// editor's temporary files, which are gone again, or the outputs of a local build.
func (m *monitor) addUnknownNames(ctx context.Context, names []string, n *news) error {
	asked := map[*repository][]string{}
	for _, name := range names {
		info, err := m.view.statName(name)
		if tree.IsGone(err) && !m.view.unlisted[name] {
			continue
		}
		r := findRepository(m.view.repositories, name)
		if err != nil || r == nil || m.mayInclude(name) {
			n.needsListing = true
			return nil
		}
		if info.IsDir() || !m.isIgnored[name] {
			asked[r] = append(asked[r], name[len(r.prefix):])
		}
	}
	for r, names := range asked {
		isIgnored, err := tree.FindIgnored(ctx, r.dir, names)
		if err != nil { // as when a link has just taken the place of their directory
			n.needsListing = true
			return ctx.Err()
		}
		for _, name := range names {
			if !isIgnored[name] {
				n.names = append(n.names, r.prefix+name)
				continue
			}
			info, err := m.view.statName(r.prefix + name)
			m.isIgnored[r.prefix+name] = err == nil && !info.IsDir() // a rule may be for directories only
		}
	}
	return nil
}

// listGitDirs returns the directories in which git keeps HEAD, the index, the refs and the settings of some repositories.
func listGitDirs(repositories []repository) (dirs []string) {
	for _, r := range repositories {
		own, err := ResolveDir(gitcmd.FindGitDir(r.dir))
		if err != nil { // the export says what is wrong
			continue
		}
		common := own
		if text, err := os.ReadFile(filepath.Join(own, "commondir")); err == nil { // one of several working trees
			common = strings.TrimSpace(string(text))
			if !filepath.IsAbs(common) {
				common = filepath.Join(own, common)
			}
		}
		dirs = append(dirs, own, common, filepath.Join(common, "info"), filepath.Join(own, "reftable"), filepath.Join(common, "reftable"))
		_ = filepath.WalkDir(filepath.Join(common, "refs"), func(dir string, entry fs.DirEntry, err error) error { // it never fails
			if err == nil && entry.IsDir() {
				dirs = append(dirs, dir)
			}
			return nil
		})
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// isGitState reports whether an entry of one of those directories may matter to a job.
func isGitState(base string) bool {
	return !strings.HasSuffix(base, ".lock") && !strings.Contains(base, "weir-workspace")
}

// describeGitDirs returns a text that changes when git's state does.
func describeGitDirs(dirs []string) string {
	var times []any
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // some are optional
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil && isGitState(entry.Name()) {
				times = append(times, entry.Name(), info.Size(), info.ModTime().UnixNano())
			}
		}
	}
	return digestValues(times...)
}
