package treesync

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/sendrule"
)

// doubtfulAdvice has no flag that is ready to paste: one for a directory would also send what is put there later.
const doubtfulAdvice = "Add what the job does not need to .gitignore, or to .git/info/exclude.\n" +
	"Name what it needs with --include, or let git track it. If only its mode is wrong, chmod it.\n" +
	"Move the file of a secret or of a capability out of the uploaded directory."

// explainDoubtful lists the files for which an upload was refused, and says what to do.
func (o *FileOptions) explainDoubtful(ctx context.Context, refusal *bundle.DoubtfulError) error {
	lines := o.describeDoubtful(ctx, refusal.Selection)
	if more := len(lines) - maxPlanLines; more > 0 {
		lines = append(lines[:maxPlanLines], fmt.Sprintf("and %d more", more))
		if o.Tree != nil {
			lines[maxPlanLines] += "; weir run --dry-run -o json=v2 lists all"
		}
	}
	return cmdenv.UsageError("nothing was sent, because %s has untracked files that may hold secrets:\n  %s\n%s",
		ui.DisplayName(o.Upload), strings.Join(lines, "\n  "), doubtfulAdvice)
}

// planDoubtful puts the most specific reasons first, so that a long list does not hide a key.
func planDoubtful(files []bundle.Skipped) (planned []*pb.DoubtfulFile) {
	for _, f := range files {
		planned = append(planned, &pb.DoubtfulFile{Name: ui.DisplayName(f.Name), Reason: f.Reason})
	}
	slices.SortStableFunc(planned, func(a, b *pb.DoubtfulFile) int {
		return slices.Index(sendrule.Doubts, a.Reason) - slices.Index(sendrule.Doubts, b.Reason)
	})
	return planned
}

// describeDoubtful returns a line for each doubtful file, or for the untracked directory that it is in.
func (o *FileOptions) describeDoubtful(ctx context.Context, s *bundle.Selection) (lines []string) {
	for _, f := range planDoubtful(summarizeDoubtful(ctx, o.Upload, s)) {
		lines = append(lines, fmt.Sprintf("%s (%s)", f.Name, f.Reason))
	}
	return lines
}

// summarizeDoubtful lists a wholly untracked directory once, as git status does, in place of its files that are
// doubtful only because of CI. Files with another reason keep their names.
func summarizeDoubtful(ctx context.Context, treeRoot string, s *bundle.Selection) (summary []bundle.Skipped) {
	isOnlyUntracked := func(f bundle.Skipped) bool { return f.Reason == sendrule.CIDoubt }
	if !slices.ContainsFunc(s.Doubtful, isOnlyUntracked) {
		return s.Doubtful
	}
	isUntracked := map[string]bool{}
	for _, repository := range s.Repositories {
		// After an error, the files are listed one by one.
		names, _ := tree.SummarizeUntracked(ctx, filepath.Join(treeRoot, filepath.FromSlash(repository)))
		for _, name := range names {
			isUntracked[path.Join(repository, name)] = true
		}
	}
	isListed := map[string]bool{}
	for _, f := range s.Doubtful {
		for dir := path.Dir(f.Name); isOnlyUntracked(f) && dir != "."; dir = path.Dir(dir) {
			if isUntracked[dir] {
				f.Name = dir + "/"
			}
		}
		if !isListed[f.Name] {
			isListed[f.Name] = true
			summary = append(summary, f)
		}
	}
	return summary
}
