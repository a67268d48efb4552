package failure

import (
	"context"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/term"
	"github.com/weirbuild/weir/proto/bundle"
)

// quote is a text that a summary has taken from a file.
type quote struct{ file, text string }

// FindSecretReports makes the summary that ReadReports makes, and returns the files that put a secret
// into it. A client knows no secrets, so the job's worker calls it. isCutOff tells hasSecret that the summary has
// only the beginning of a text.
func FindSecretReports(
	ctx context.Context,
	artifacts *bundle.Reader,
	hasSecret func(text string, isCutOff bool) bool,
) (files []string, err error) {
	r, err := summarizeReports(ctx, artifacts)
	if err != nil {
		return nil, err
	}
	for _, q := range r.quotes {
		if beginning, isCutOff := strings.CutSuffix(q.text, term.Ellipsis); hasSecret(beginning, isCutOff) {
			files = append(files, q.file)
		}
	}
	return slices.Compact(files), nil
}

// withoutText returns a report with only the numbers.
func (r *Report) withoutText() *Report {
	counts := &Report{Tests: r.Tests, Failed: r.Failed, HasSecret: true}
	if r.Problem != "" {
		counts.Problem = "not all of them could be read"
	}
	return counts
}
