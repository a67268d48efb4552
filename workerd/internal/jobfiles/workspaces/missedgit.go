package workspaces

import (
	"io"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// An uploaded .git may lack objects. When git needs one, a script from the client leaves layers.MissedHistory,
// for which the user gets a warning. If the job's history refers to the object, the script also leaves
// layers.LackedHistory, and the command does not succeed.

// CheckHistory reports whether git has lacked an object of its history. The caller then fails the
// job, so no warning follows.
func (a *Attempt) CheckHistory(t jobtree.Tree) (hasLacked bool) {
	if a == nil {
		return false
	}
	switch s := a.edits.Load(); {
	case s != nil:
		s.mu.Lock()
		defer s.mu.Unlock()
		if root, err := t.OpenCheckout(); err == nil { // otherwise the scan after the job fails
			defer root.Close()
			hasLacked = s.tracker.HasLackedHistory(root, s.command)
		}
	default:
		hasLacked = hasFileInGit(t, a.listGitDirs(), layers.LackedHistory)
	}
	a.hasFailedForHistory = hasLacked
	return hasLacked
}

// HasWithheldFiles reports whether the client has withheld files of the job's history.
func (a *Attempt) HasWithheldFiles(t jobtree.Tree) bool {
	if s := a.edits.Load(); s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return hasFileInGit(t, s.tracker.ListGitDirs(), layers.HeldBack)
	}
	return hasFileInGit(t, a.listGitDirs(), layers.HeldBack)
}

// listGitDirs returns the uploaded .git directories of a job that gets no edits.
func (a *Attempt) listGitDirs() []string {
	if a.tracker != nil {
		return a.tracker.ListGitDirs()
	}
	return a.gitDirs
}

func hasFileInGit(t jobtree.Tree, gitDirs []string, name string) bool {
	if len(gitDirs) == 0 {
		return false
	}
	root, err := t.OpenCheckout()
	if err != nil { // the job has removed the checkout
		return false
	}
	defer root.Close()
	return slices.ContainsFunc(gitDirs, func(dir string) bool {
		_, err := root.Lstat(dir + "/" + name)
		return err == nil
	})
}

// describeLackedObject returns the warning for a checkout in which git needed objects that were not
// uploaded to gitDir.
func describeLackedObject(checkout *os.Root, gitDir string) string {
	const maxBytes = 8 << 10
	heldBack, err := tree.ReadFile(checkout, gitDir+"/"+layers.HeldBack, maxBytes)
	if err != nil {
		return layers.MissedHistoryWarning + layers.MissedHistoryAdvice
	}
	line, _, _ := strings.Cut(string(heldBack), "\n")
	return layers.MissedHistoryWarning + strings.Replace(line, "weir: ", "weir has ", 1) + "; " + layers.MissedHistoryDocs
}

// warnOfLackedObject warns the user that git in the workspace needed objects that were not
// uploaded.
func (w *openWorkspace) warnOfLackedObject(log io.Writer) {
	root, err := nofollow.OpenRoot(w.Dir, w.dirName)
	if err != nil { // unlikely: the directory has just been scanned
		return
	}
	defer root.Close()
	w.tellUser(log, "%s", describeLackedObject(root, ".git"))
}

// WarnOfMissingGitObject warns the user if git, in a job without a workspace, needed objects that were
// not uploaded. The build may have hidden git's own message.
func (a *Attempt) WarnOfMissingGitObject(t jobtree.Tree, log io.Writer) {
	if a == nil || len(a.gitDirs) == 0 || a.hasFailedForHistory {
		return
	}
	root, err := t.OpenCheckout()
	if err != nil { // the job has removed the checkout
		return
	}
	defer root.Close()
	for _, dir := range a.gitDirs {
		if _, err := root.Lstat(dir + "/" + layers.MissedHistory); err == nil {
			logline.Write(logline.AfterOutput(log), "Warning: %s", describeLackedObject(root, dir))
			a.hasLackedGitObject = true
			return
		}
	}
}

// HasLackedGitObject reports whether WarnOfMissingGitObject has warned, or CheckHistory has found a lack.
func (a *Attempt) HasLackedGitObject() bool {
	return a != nil && (a.hasLackedGitObject || a.hasFailedForHistory)
}
