package gitexport

import (
	"context"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitcmd"
)

// MeasureClones returns the size of the objects that Scope.WholeClones would send at most. isSmall reports whether they are
// within weir's own limit. That takes far less time than an export that turns out too large.
func MeasureClones(ctx context.Context, repositories []Repository) (bytes int64, isSmall bool) {
	for _, r := range repositories {
		if r.promisor != "" {
			continue
		}
		own, alternates := countObjects(ctx, r.Dir, nil)
		bytes += own
		for _, dir := range alternates { // such as a runner's mirror
			borrowed, _ := countObjects(ctx, r.Dir, []string{"GIT_OBJECT_DIRECTORY=" + dir})
			bytes += borrowed
		}
	}
	return bytes, bytes <= maxRefFilesBytes
}

// countObjects returns the size of a repository's object directory, and all directories from which it borrows.
func countObjects(ctx context.Context, repoRoot string, env []string) (bytes int64, alternates []string) {
	out, _ := gitcmd.RunWithEnv(ctx, repoRoot, env, nil, "count-objects", "-v") // the export reports a damaged repository
	for line := range strings.Lines(out) {
		switch key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); key {
		case "size", "size-pack":
			kibibytes, _ := strconv.ParseInt(value, 10, 64)
			bytes += kibibytes << 10
		case "alternate":
			alternates = append(alternates, unquoteName(value))
		}
	}
	return bytes, alternates
}
