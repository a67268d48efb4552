//go:build linux

package engines

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/logins"
)

// Types that are used to build with the engine that OpenLocal returns.
type (
	BuildRequest = obuilder.Request
	BuildFailure = jobfault.Failure
	BuildOptions = container.Options
	Limits       = container.Limits
)

// Defaults that the worker shares with other weir commands.
const (
	AutoStore           = linux.Auto
	DefaultBuildkitAddr = docker.DefaultBuildkitAddr
	DefaultPIDs         = runc.DefaultPIDs
)

// LocalConfig configures an OBuilder engine that runs outside a worker.
type LocalConfig struct {
	Dir       string // "": weir-obuilder in the user's cache directory
	Store     string
	Mirrors   []string // REGISTRY=URL
	Redirects []string // private addresses to which registries may redirect
	FastSync  bool
}

// OpenLocal opens an OBuilder engine for builds that a user starts on this machine. Unlike a worker's
// engine, it accepts base images from local files.
func OpenLocal(ctx context.Context, local LocalConfig) (*LocalEngine, error) {
	c := linux.Config{Dir: local.Dir, Store: local.Store, Local: true, FastSync: local.FastSync,
		LoginClients: logins.Clients{logins.All}} // the user builds with the user's own logins
	for _, text := range local.Mirrors {
		m, err := fetch.ParseMirror(text)
		if err != nil {
			return nil, err
		}
		c.Mirrors = append(c.Mirrors, m)
	}
	var err error
	if c.Redirects, err = fetch.ParseRedirectTargets(local.Redirects); err != nil {
		return nil, err
	}
	if c.Dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return nil, fmt.Errorf("no directory for results: %w: give one with --dir", err)
		}
		c.Dir = filepath.Join(cache, "weir-obuilder")
	}
	e, err := linux.Open(ctx, c)
	if err != nil {
		return nil, err
	}
	return &LocalEngine{e}, nil
}

// LocalEngine is an engine that runs outside a worker.
type LocalEngine struct{ *linux.Engine }

// Build builds a spec: see obuilder.Builder.
func (e *LocalEngine) Build(ctx context.Context, r BuildRequest, out io.Writer) (string, error) {
	return obuilder.Builder{Engine: e.Engine.Engine}.Build(ctx, r, out)
}

// LookUpPassed returns the environment variables that --pass-env names, and a warning if a name is
// wrong.
func LookUpPassed(names []string) (env []string, warning error) {
	return jobdir.LookUpPassed(names), jobdir.CheckPassEnv(names)
}
