package git

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
)

// mergeCommit merges a commit into the checkout, which is the merge of the earlier commits.
func (w *worktree) mergeCommit(ctx context.Context, earlier []string, commit string) error {
	if _, err := fmt.Fprintf(w.log, logtext.Merging+"%s\n", commit); err != nil {
		return err
	}
	output, ok, err := w.runMerge(ctx, commit)
	if err != nil || ok {
		return err
	}
	if _, err := fmt.Fprint(w.log, output); err != nil {
		return err
	}
	conflicts, err := w.listConflicts(ctx)
	if err != nil {
		return err
	}
	onto := describeMerge(earlier)
	if len(conflicts) > 0 {
		if rivals := w.findConflictingCommits(ctx, earlier, commit, conflicts); len(rivals) > 0 {
			onto = strings.Join(rivals, " or ")
		}
		return newFailure("commit %s does not merge onto %s: conflict in %s; rebase one onto the other",
			commit, onto, strings.Join(conflicts, ", "))
	}
	if _, err := os.Lstat(filepath.Join(w.Dir, ".git", "shallow")); err == nil && strings.Contains(output, "unrelated histories") {
		return newFailure("cannot merge %s onto %s: "+
			"the server's repository is a shallow clone without their common history: run git fetch --unshallow there", commit, onto)
	}
	return w.failureError(output, fmt.Sprintf("merge %s onto %s", commit, onto))
}

// describeMerge names the result of merging one or more commits.
func describeMerge(commits []string) string {
	if len(commits) == 1 {
		return commits[0]
	}
	return "the merge of " + strings.Join(commits, " and ")
}

// findConflictingCommits returns each earlier commit that, merged alone with commit, conflicts in
// one of files. It tries these merges in the checkout, which is unusable afterwards. If git fails,
// it returns nil.
func (w *worktree) findConflictingCommits(ctx context.Context, earlier []string, commit string, files []string) (found []string) {
	if len(earlier) == 1 {
		return earlier
	}
	for _, other := range earlier {
		if _, ok, err := w.runInCheckout(ctx, nil, "checkout", "--quiet", "--force", "--detach", other, "--"); err != nil || !ok {
			return nil
		}
		if _, _, err := w.runMerge(ctx, commit); err != nil {
			return nil
		}
		conflicts, err := w.listConflicts(ctx)
		if err != nil {
			return nil
		}
		if slices.ContainsFunc(conflicts, func(file string) bool { return slices.Contains(files, file) }) {
			found = append(found, other)
		}
	}
	return found
}

// runMerge runs git merge. A file that was committed before its attributes were, such as one with
// CRLF that is now text, looks changed right after the checkout, and git refuses to overwrite it.
// Git does overwrite a missing file, so such files are removed for the merge. .gitattributes files
// are removed only as a last resort, because they say how to merge.
func (w *worktree) runMerge(ctx context.Context, commit string) (output string, ok bool, err error) {
	merge := []string{"merge", "--quiet", "--no-edit", "--no-verify", "--no-gpg-sign", "--end-of-options", commit}
	output, ok, err = w.runInCheckout(ctx, nil, merge...)
	for _, files := range []string{":(exclude,glob)**/.gitattributes", "."} {
		if err != nil || ok || !strings.Contains(output, "Your local changes to the following files would be overwritten") {
			break
		}
		if output, ok, err = w.runProgram(ctx, nil, "sh", "-c", `git ls-files --modified -z -- "$1" | xargs -0 rm -f --`, "sh", files); ok {
			output, ok, err = w.runInCheckout(ctx, nil, merge...)
		}
		if ok {
			// restore the removed files that the merge did not write
			return w.runInCheckout(ctx, nil, "reset", "--quiet", "--hard")
		}
	}
	return output, ok, err
}

// listConflicts returns the files that a merge has left with conflicts.
func (w *worktree) listConflicts(ctx context.Context) (files []string, err error) {
	output, _, err := w.runInCheckout(ctx, nil, "ls-files", "--unmerged", "-z")
	for entry := range strings.SplitSeq(output, "\x00") {
		if _, file, ok := strings.Cut(entry, "\t"); ok {
			files = append(files, file)
		}
	}
	return slices.Compact(files), err
}
