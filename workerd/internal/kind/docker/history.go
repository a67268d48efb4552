//go:build linux

package docker

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// history removes the records that buildkitd keeps of this worker's builds, because they contain the
// unmasked output of steps. It finds them by markOption.
type history struct {
	*BuildKit
	workerPrefix string // prefix of the marks of this worker's builds
}

// markOption is a build option that BuildKit ignores. It is not part of a step's cache key.
const markOption = "weir-build"

// historyTimeout is how long an engine may take to list or remove records.
const historyTimeout = 30 * time.Second

// workerMarkPrefix returns the prefix that marks the builds and images of the worker with this directory.
func workerMarkPrefix(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("mark this worker's builds: %w", err)
	}
	return digestOf(dir)[:16] + "-", nil
}

// buildMark returns the mark of all tries of a request.
func (h *history) buildMark(r Request) string { return h.workerPrefix + digestOf(r.Scratch)[:16] }

// removeRecords removes the records of builds whose marks have this prefix. If buildctl was killed,
// BuildKit may still be ending the build, so removeRecords retries for up to historyTimeout.
func (h *history) removeRecords(ctx context.Context, mark string) error {
	return outage.CallWithin(context.WithoutCancel(ctx), h.serviceName(), historyTimeout, func(ctx context.Context) error {
		return retryWhileBuildEnds(ctx, func() (ending bool, err error) { return h.tryRemoveRecords(ctx, mark) })
	})
}

// tryRemoveRecords removes the records that exist now. BuildKit refuses that for a build that still runs.
func (h *history) tryRemoveRecords(ctx context.Context, mark string) (refused bool, err error) {
	records, err := h.runBuildctl(ctx, "debug", "histories", "--format",
		`{{with .Record}}{{.Ref}} {{index .FrontendAttrs "`+markOption+`"}}{{end}}`)
	if err != nil {
		return false, fmt.Errorf("list BuildKit's records of builds: %w", err)
	}
	for line := range strings.Lines(records) {
		ref, of, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || !strings.HasPrefix(of, mark) {
			continue
		}
		if _, refusal := h.runBuildctl(ctx, "debug", "ctl", "--delete", ref); refusal != nil {
			err = fmt.Errorf("remove BuildKit's record of a build: %w", refusal)
		}
	}
	return err != nil, err
}

// withCleanupError adds the error of the cleanup after a build to the build's own error.
func withCleanupError(err, left error) error {
	switch {
	case left == nil:
		return err
	case err == nil:
		return left
	}
	return fmt.Errorf("%w; %v", err, left)
}

// retryWhileBuildEnds repeats do as long as it reports that the engine is still ending the build, or until
// ctx ends.
func retryWhileBuildEnds(ctx context.Context, do func() (ending bool, err error)) error {
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for {
		ending, err := do()
		if !ending || retry.Sleep(ctx, backoff.Next()) != nil {
			return err
		}
	}
}
