package upload

import (
	"context"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// DescribeCheckout returns the commit and repository of a directory, or nil if git knows no commit
// there. A part of a working tree counts as modified.
func DescribeCheckout(ctx context.Context, dir string) *pb.Checkout {
	out, err := runGit(ctx, dir, nil, "rev-parse", "HEAD", "--show-prefix")
	if err != nil {
		return nil
	}
	commit, prefix, _ := strings.Cut(strings.TrimSpace(out), "\n")
	origins, _ := runGit(ctx, dir, nil, "config", "--get-all", "remote.origin.url") // fails without an origin
	origin, _, _ := strings.Cut(origins, "\n")
	return &pb.Checkout{Repository: removeLogin(origin), Commit: commit, Modified: prefix != "" || !isClean(ctx, dir)}
}

// isClean reports whether git status shows no change, whatever the user has told it to hide.
func isClean(ctx context.Context, dir string) bool {
	out, err := runGit(ctx, dir, nil, "status", "--porcelain", "--untracked-files=normal", "--ignore-submodules=none", "--no-renames")
	return err == nil && out == ""
}
