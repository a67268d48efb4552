package gitexport

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/proto/pb"
)

// DescribeCheckout returns the commit and repository of a directory, or nil if git knows no commit
// there. A part of a working tree counts as modified. It does not search for untracked files, which would take
// most of the time: an upload has found them anyway, and its CompleteCheckout counts them.
//
// suspect is the file that is most likely to have been edited, or "". If it has, git need not look at the others.
func DescribeCheckout(ctx context.Context, dir, suspect string) *pb.Checkout {
	out, err := gitcmd.Run(ctx, dir, nil, "rev-parse", "HEAD", "--show-prefix")
	if err != nil {
		return nil
	}
	commit, prefix, _ := strings.Cut(strings.TrimSpace(out), "\n")
	origins, _ := gitcmd.Run(ctx, dir, nil, "config", "--get-all", "remote.origin.url") // fails without an origin
	origin, _, _ := strings.Cut(origins, "\n")
	isModified := prefix != "" || (suspect != "" && isEdited(ctx, dir, suspect)) || !isClean(ctx, dir)
	return &pb.Checkout{Repository: gitaddress.RemoveLogin(origin), Commit: commit, Modified: isModified}
}

func isEdited(ctx context.Context, dir, name string) bool {
	out, err := readStatus(ctx, dir, ":(literal)"+name)
	return err == nil && out != ""
}

// readStatus returns what git status says of the tracked files that match a pathspec, or of all if there is none.
func readStatus(ctx context.Context, dir string, pathspecs ...string) (string, error) {
	args := []string{"status", "--porcelain", "--untracked-files=no", "--ignore-submodules=none", "--no-renames", "--"}
	return gitcmd.Run(ctx, dir, nil, append(args, pathspecs...)...)
}

// isClean reports whether git status shows no change of a tracked file, whatever the user has told it to hide.
func isClean(ctx context.Context, dir string) bool {
	out, err := readStatus(ctx, dir)
	return err == nil && out == "" && !hasHiddenEdit(ctx, dir)
}

// hasHiddenEdit reports whether a file has changed that git status skips, because it is marked assume-unchanged
// or skip-worktree. A file that a sparse checkout leaves out has not changed.
func hasHiddenEdit(ctx context.Context, dir string) bool {
	out, err := gitcmd.Run(ctx, dir, nil, "ls-files", "-z", "--stage", "-v")
	if err != nil {
		return true
	}
	exists := func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	}
	var hidden strings.Builder
	for line := range strings.SplitSeq(out, "\x00") {
		status, entry, _ := strings.Cut(line, " ")
		_, name, _ := strings.Cut(entry, "\t")
		isHidden := status == "h" || (strings.EqualFold(status, "S") && exists(name))
		if isHidden {
			hidden.WriteString(entry + "\x00")
		}
		if !strings.HasPrefix(entry, submoduleMode) || !exists(name+"/.git") || !IsRepositoryTop(ctx, filepath.Join(dir, name)) {
			continue
		}
		submodule := filepath.Join(dir, name)
		if hasHiddenEdit(ctx, submodule) || (isHidden && !isClean(ctx, submodule)) {
			return true
		}
	}
	return hidden.Len() > 0 && !matchesEntries(ctx, dir, hidden.String())
}

// matchesEntries reports whether the working tree has the files in the output of git ls-files -z --stage.
// It lets git compare them in a temporary index.
func matchesEntries(ctx context.Context, dir, entries string) bool {
	scratch, err := os.MkdirTemp("", "weir-index-")
	if err != nil {
		return false
	}
	defer func() { _ = os.RemoveAll(scratch) }() // a leftover holds only an index
	updateIndex := func(input string, args ...string) error {
		cmd := gitcmd.New(ctx, dir, "-c", "core.ignoreStat=false", "-c", "core.splitIndex=false", "-c", "core.sparseCheckout=false",
			"-c", "core.hooksPath="+scratch, "update-index")
		cmd.Args = append(cmd.Args, args...)
		cmd.Env = append(cmd.Env, "GIT_INDEX_FILE="+filepath.Join(scratch, "index"))
		cmd.Stdin = strings.NewReader(input)
		return cmd.Run()
	}
	return updateIndex(entries, "-z", "--index-info") == nil && updateIndex("", "--refresh") == nil
}
