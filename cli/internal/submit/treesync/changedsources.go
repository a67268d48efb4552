package treesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// A step with a secret stores no changes, since they may hold credentials. Its outcome names the sources that it has
// changed, and only those that are artifacts come back.

// checkChangedSources returns the loss of a step that has stored no changes, if it has changed tracked files that the
// working tree now lacks. Call it after the download.
func (o *FileOptions) checkChangedSources(ctx context.Context, e *cmdenv.Env, job *pb.Job) stepLoss {
	changed := job.GetOutcome().GetChangedSources()
	if changed == nil {
		return stepLoss{}
	}
	lost, err := o.findLostChanges(ctx, changed)
	if len(lost.untracked) > 0 {
		e.PrintStatus("the command's changes of these untracked files do not come back: %s", ui.ListNames(lost.untracked))
	}
	if err != nil {
		return stepLoss{problem: "weir cannot tell whether it has changed tracked files: " + ui.Clean(err.Error())}
	}
	if len(lost.tracked) == 0 && lost.unlisted == 0 {
		return stepLoss{}
	}
	advice := "A step with a secret brings back only its artifacts."
	if job.Outcome.StepChanges == nil {
		advice = olderClusterAdvice
	}
	if flags := o.proposeArtifacts(lost); flags != "" {
		advice += "\nTo get the changes back, pass " + flags
	} else if !o.downloadsInPlace {
		advice += "\nWith --download, artifacts do not return to their own paths."
	}
	return stepLoss{problem: "it has changed or deleted tracked files, and later steps would not see that: " + lost.describeLoss(), advice: advice}
}

// lostChanges are the changes of a job that the working tree lacks.
type lostChanges struct {
	tracked   []*pb.ChangedSource
	untracked []string
	unlisted  uint32 // the number of further changed files, if the working tree may lack some
}

func (l lostChanges) describeLoss() string {
	var names []string
	for _, f := range l.tracked {
		names = append(names, string(f.Name))
	}
	switch {
	case l.unlisted == 0:
		return ui.ListNames(names)
	case len(names) == 0:
		return fmt.Sprintf("some of %d files that the worker has not listed", l.unlisted)
	}
	return fmt.Sprintf("%s, and up to %d that the worker has not listed", ui.ListNames(names), l.unlisted)
}

// findLostChanges compares the job's versions of the changed files with what has their names in the working tree.
func (o *FileOptions) findLostChanges(ctx context.Context, changed *pb.ChangedSources) (lost lostChanges, err error) {
	if changed.Error != "" {
		return lost, errors.New(changed.Error)
	}
	isTracked, err := listTracked(ctx, o.Upload)
	if err != nil {
		return lost, err
	}
	root, err := os.OpenRoot(o.sent.Dir)
	if err != nil {
		return lost, err
	}
	defer root.Close()
	readLocal := func(name string) *tree.File {
		f, _, err := o.sent.ReadLocal(root, name)
		if err != nil { // then it does not count as having come back
			return nil
		}
		return &f
	}
	for _, f := range changed.Files {
		name := string(f.Name)
		switch {
		case isSameContent(f, readLocal(name)):
		case isTracked[name]:
			lost.tracked = append(lost.tracked, f)
		default:
			lost.untracked = append(lost.untracked, name)
		}
	}
	if changed.Unlisted > 0 && !bytes.Equal(changed.Digest, layers.DigestContents(o.sent.Files(), readLocal)) {
		lost.unlisted = changed.Unlisted
	}
	return lost, nil
}

// isSameContent reports whether a local file is the job's version. A deletion never comes back.
func isSameContent(changed *pb.ChangedSource, local *tree.File) bool {
	return layers.HasContent(local) && bytes.Equal(changed.Sha256, local.Digest[:]) && changed.IsLink == (local.Type == tree.Symlink)
}

func listTracked(ctx context.Context, dir string) (map[string]bool, error) {
	isTracked := map[string]bool{}
	if !gitexport.IsRepositoryTop(ctx, dir) {
		return isTracked, nil
	}
	names, err := gitcmd.Run(ctx, dir, nil, "ls-files", "-z", "--recurse-submodules")
	for name := range strings.SplitSeq(names, "\x00") {
		isTracked[name] = true
	}
	return isTracked, err
}

// proposeArtifacts returns the flags with which all lost changes would come back, or "". They repeat the patterns
// that are in effect, since --artifact replaces those of the project file.
func (o *FileOptions) proposeArtifacts(lost lostChanges) string {
	if !o.downloadsInPlace || lost.unlisted > 0 {
		return ""
	}
	var names []string
	for _, f := range lost.tracked {
		name, err := filepath.Rel(filepath.FromSlash(o.Tree.jobDir), filepath.FromSlash(string(f.Name)))
		isRegular := len(f.Sha256) > 0 && !f.IsLink
		if err != nil || !filepath.IsLocal(name) || !isRegular || bundle.Selects(o.Artifacts, filepath.ToSlash(name)) {
			return ""
		}
		names = append(names, filepath.ToSlash(name))
	}
	patterns := slices.Concat(o.Artifacts, names)
	if slices.ContainsFunc(names, func(name string) bool { return !bundle.Selects(patterns, name) }) {
		return "" // a pattern in effect excludes it
	}
	if len(patterns) > kinds.MaxPatterns {
		return "--artifact for their directories, and for the patterns in effect"
	}
	var flags []string
	for _, pattern := range patterns {
		flags = append(flags, "--artifact", pattern)
	}
	return ui.Clean(ui.CommandLine(flags))
}
