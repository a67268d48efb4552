package source

import (
	"context"
	"io"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/source/git"
)

// Fingerprint identifies parts of the checkout that Fill would make without .git: see
// git.Source.Fingerprint. It returns nil if only a checkout can tell what they contain.
func (a *Attempt) Fingerprint(ctx context.Context, t executor.Task, selections []git.Selection, out io.Writer) ([]string, error) {
	if a.cfg.Source == nil {
		return nil, nil
	}
	return a.cfg.Source.Fingerprint(ctx, GitRequest(t, false), selections, out)
}
