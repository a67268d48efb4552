//go:build linux

package docker

import (
	"context"
	"errors"
	"io"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// fullDiskReporter is an engine whose errors mention a full disk. The engines themselves report only that a
// step's program has failed, and immediately remove the files that it wrote.
type fullDiskReporter struct{ Engine }

// Build implements Engine.
func (f fullDiskReporter) Build(ctx context.Context, r Request, out io.Writer) error {
	dir := f.Dir()
	if dir == "" {
		return f.Engine.Build(ctx, r, out)
	}
	watch := diskspace.StartWatch(dir)
	defer watch.Stop()
	err := f.Engine.Build(ctx, r, out)
	if failure, ok := errors.AsType[*jobfault.Failure](err); ok && watch.WasNearlyFull() {
		failure.Text += "; the disk of " + dir + " was nearly full during the build"
	}
	return err
}
