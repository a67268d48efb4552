package engines

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/kind/command"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// chooseProtections decides which protections of --isolate are on, and adds a worker label for each
// of them.
func (x *Engines) chooseProtections(ctx context.Context, env workerd.Env) {
	x.protections, x.whyOff = x.isolation.Choose(ctx, x.allowedKindNames(), env.StateDir, env.Logger)
	x.adjustContainerProtections(env)
	for _, p := range isolation.Protections {
		if x.protections[p.Name] {
			env.Feature(p.Label())
		}
	}
}

func (x *Engines) allowedKindNames() (names []string) {
	for _, k := range x.allowedKinds() {
		names = append(names, k.Name)
	}
	return names
}

// openHostIsolation returns the isolation settings for jobs on the host. If each job gets its own
// user, it also reserves the range of user ids.
func (x *Engines) openHostIsolation(env workerd.Env) (command.Isolation, error) {
	host := command.Isolation{Tmp: x.protections[isolation.Tmp], IPC: x.protections[isolation.IPC], Shared: x.isolation.SharedPaths, HidesDaemons: x.teams}
	for _, why := range host.FindSharedPaths().Missing {
		env.Logger.Warn("jobs see a --shared-path only if it exists when they start", "error", why)
	}
	if !x.protections[isolation.User] {
		return host, nil
	}
	host.UIDs = x.isolation.JobUIDs
	user := supervise.User{Name: "of --job-uids", UID: host.UIDs.First, GID: host.UIDs.First, Groups: x.jobUser.Groups}
	places := []string{filepath.Dir(env.WorkDir)}
	for _, text := range x.custom {
		_, program, _ := strings.Cut(text, "=")
		places = append(places, program)
	}
	for _, path := range places {
		if err := user.CheckAccess(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return host, misconfig.Errorf("%w", err)
		}
	}
	release, err := host.UIDs.Reserve()
	if err == nil {
		x.closers = append(x.closers, release)
	}
	return host, err
}
