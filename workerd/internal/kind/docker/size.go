//go:build linux

package docker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Shrink prunes the engine's cache while it is larger than a limit, least recently used entries first. It
// keeps the entries that running builds use.
func (e *Executor) Shrink(ctx context.Context, maxBytes int64) error {
	for unused := 7 * 24 * time.Hour; ; unused /= 4 {
		size, err := e.cfg.Engine.Size(ctx)
		if err != nil || size <= maxBytes {
			return err
		}
		if unused < time.Minute {
			return e.Prune(ctx, 0, nil)
		}
		if err := e.Prune(ctx, unused, nil); err != nil {
			return err
		}
	}
}

// totalSize matches the last line of buildctl du.
var totalSize = lazyregexp.New(`Total:\s+(\S+)\s*$`)

// Size implements Engine.
func (b *BuildKit) Size(ctx context.Context) (int64, error) {
	output, err := b.runBuildctlWithin(ctx, cacheTimeout, "du")
	if err != nil {
		return 0, fmt.Errorf("ask for the size of BuildKit's cache: %w", err)
	}
	m := totalSize.FindStringSubmatch(output)
	if m == nil {
		return 0, fmt.Errorf("ask for the size of BuildKit's cache: buildctl du printed no total: %s", oneLine(output))
	}
	return parseHumanSize(m[1])
}

// Size implements Engine. It does not count images, because others may use them.
func (p *Program) Size(ctx context.Context) (int64, error) {
	output, ok, err := p.queryDockerWithin(ctx, cacheTimeout, "system", "df", "--format", `{{if eq .Type "Build Cache"}}{{.Size}}{{end}}`)
	if err == nil && !ok {
		err = fmt.Errorf("docker system df: %s", output)
	}
	if err != nil {
		return 0, fmt.Errorf("ask for the size of Docker's cache: %w", err)
	}
	return parseHumanSize(output)
}

// parseHumanSize parses a size as engines print it, such as 1.2GB.
func parseHumanSize(text string) (int64, error) {
	digits := strings.TrimRight(text, "kMGTPB")
	n, err := strconv.ParseFloat(digits, 64)
	unit, known := map[string]float64{"B": 1, "kB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "PB": 1e15}[text[len(digits):]]
	if err != nil || !known {
		return 0, fmt.Errorf("read the size of an engine's cache: %q is not a size such as 1.2GB", text)
	}
	return int64(n * unit), nil
}
