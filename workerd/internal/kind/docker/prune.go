//go:build linux

package docker

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"strings"
	"time"
)

// DefaultBuildkitRoot is buildkitd's default directory.
const DefaultBuildkitRoot = "/var/lib/buildkit"

// localDaemonDir returns a daemon's directory if the daemon listens on this machine and the directory exists.
func localDaemonDir(addr, dir string) string {
	if !strings.HasPrefix(addr, "unix://") {
		return ""
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return ""
	}
	return dir
}

// Dir implements Engine.
func (b *BuildKit) Dir() string { return localDaemonDir(b.addr, b.root) }

// PlanRemoval implements Engine. The result of a build that was not exported belongs to the cache, so only
// the build's records are removed.
func (b *BuildKit) PlanRemoval(r Request) func(context.Context) error {
	if len(r.Secrets) > 0 { // Build has already removed the records
		return func(context.Context) error { return nil }
	}
	mark := b.history.buildMark(r)
	return func(ctx context.Context) error { return b.history.removeRecords(ctx, mark) }
}

// Prune implements Engine.
func (b *BuildKit) Prune(ctx context.Context, unused time.Duration) error {
	if _, err := b.runBuildctlWithin(ctx, cacheTimeout, "prune", "--keep-duration", unused.String()); err != nil {
		return fmt.Errorf("prune BuildKit's cache: %w", err)
	}
	return nil
}

// Dir implements Engine.
func (p *Program) Dir() string {
	addr := cmp.Or(os.Getenv("DOCKER_HOST"), "unix://") // the daemon's default socket
	return localDaemonDir(addr, p.root)
}

// allClassicBuilds is the size of Program.classicBuilds.
const allClassicBuilds = math.MaxInt64

// Prune implements Engine. It leaves images alone while the classic builder runs, because that builder
// keeps its stages as images without names, and Docker would remove those too.
func (p *Program) Prune(ctx context.Context, unused time.Duration) error {
	if err := p.runPrune(ctx, unused, "builder", "prune", "--force", "--all"); err != nil {
		return err
	}
	if !p.classicBuilds.TryAcquire(allClassicBuilds) {
		return nil
	}
	defer p.classicBuilds.Release(allClassicBuilds)
	return p.runPrune(ctx, unused, "image", "prune", "--force")
}

func (p *Program) runPrune(ctx context.Context, unused time.Duration, args ...string) error {
	if unused > 0 {
		args = append(args, "--filter", "until="+unused.String())
	}
	output, ok, err := p.queryDockerWithin(ctx, cacheTimeout, args...)
	if err == nil && !ok {
		err = fmt.Errorf("docker %s prune: %s", args[0], output)
	}
	if err != nil {
		return fmt.Errorf("prune Docker's cache: %w", err)
	}
	return nil
}
