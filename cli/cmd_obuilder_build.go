//go:build linux

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/sealing"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/engines"
)

type obuilderBuildOptions struct {
	engine   engines.LocalConfig
	secrets  []string
	passEnv  []string
	limits   engines.Limits
	shmBytes int64
	platform string
	pull     bool
}

func newOBuilderBuild(e *cmdenv.Env) *cobra.Command {
	var o obuilderBuildOptions
	c := &cobra.Command{
		Use:   "build FILE [CONTEXT]",
		Short: "Build a spec on this machine",
		Long: "Build a spec on this machine. This needs root. The spec's copy steps read the directory CONTEXT. Results are " +
			"kept for the next build.\n\n" +
			"Base images may also be local: (from oci:DIR) or (from docker-archive:FILE), with a path that starts with / or a dot.",
		Args: cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error { return runOBuilderBuild(c.Context(), e, o, args) },
	}
	f := c.Flags()
	f.StringVar(&o.engine.Dir, "dir", "", "`directory` for results (default: weir-obuilder in your cache directory)")
	f.StringVar(&o.engine.Store, "store", engines.AutoStore,
		"`method` of storing results: overlay, copy (slow), or auto (overlay if it works)")
	f.StringArrayVar(&o.engine.Mirrors, "registry-mirror", nil,
		"mirror to try first, as `REGISTRY=URL`, e.g. docker.io=https://m.example.org; may be repeated")
	f.StringSliceVar(&o.engine.Redirects, "allow-redirect-to", nil,
		"private IP addresses or `ranges` to which registries may redirect, e.g. 10.0.0.7")
	f.StringArrayVar(&o.secrets, "secret", nil,
		"secret for the build, as `ID:FILE`, or ID to take your variable of that name; may be repeated")
	f.StringSliceVar(&o.passEnv, "pass-env", nil,
		"pass this `variable` of your environment to the build; its value does not affect which results are reused; may be repeated")
	f.Float64Var(&o.limits.CPUs, "cpu", 0, "`CPUs` that a step may use (default: all)")
	f.Var((*bytesize.Size)(&o.limits.Memory), "memory", "memory `size` that a step may use, e.g. 2GiB (default: all)")
	f.Int64Var(&o.limits.PIDs, "pids", 0, "`number` of processes and threads that a step may have at a time (default 16384)")
	f.Var((*bytesize.Size)(&o.shmBytes), "shm-size", "`size` of /dev/shm in each step, e.g. 1GiB (default 64MiB)")
	f.StringVar(&o.platform, "platform", "", "`platform` of the base images, e.g. linux/arm/v7 (default: this machine's)")
	f.BoolVar(&o.pull, "pull", false, "resolve the tags of base images again, instead of using the images that were kept")
	f.BoolVar(&o.engine.FastSync, "fast-sync", false,
		"ignore fsync in builds; this is safe, because a crash of the machine discards unfinished builds")
	setFlagSections(c,
		"The build", "secret pass-env cpu memory pids shm-size",
		"Base images", "platform pull registry-mirror allow-redirect-to",
		"Results", "dir store fast-sync",
	)
	return c
}

func runOBuilderBuild(ctx context.Context, e *cmdenv.Env, o obuilderBuildOptions, args []string) (err error) {
	_, s, err := readSpec(e, args[0])
	if err != nil {
		return err
	}
	r, err := o.buildRequest(s, args[1:])
	if err != nil {
		return err
	}
	var warning error
	r.Passed, warning = engines.LookUpPassed(o.passEnv)
	if warning != nil {
		e.PrintStatus("warning: %s", warning)
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	engine, err := engines.OpenLocal(ctx, o.engine)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	defer func() { err = errors.Join(err, engine.Close()) }()
	if err := engine.CheckPlatform(r.Platform); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if engine.FallbackReason != nil {
		e.PrintStatus("builds are slow, because each step copies its base: %s", engine.FallbackReason)
	}
	id, err := engine.Build(ctx, r, e.Stdout)
	_, isFailure := errors.AsType[*engines.BuildFailure](err)
	switch {
	case isFailure:
		return cmdenv.WithExitCode(cmdenv.ExitBuildFailed, fmt.Errorf("build failed: %s: %w", args[0], err))
	case err != nil && ctx.Err() != nil:
		return cmdenv.WithExitCode(cmdenv.ExitCancelled, errors.New("build cancelled"))
	case err != nil:
		return cmdenv.WithExitCode(cmdenv.ExitInternal, err)
	}
	e.PrintStatus("built %s", id)
	return nil
}

func (o *obuilderBuildOptions) buildRequest(s *spec.Spec, context []string) (engines.BuildRequest, error) {
	r := engines.BuildRequest{
		Spec:    s,
		Secrets: map[string][]byte{},
		Options: engines.BuildOptions{Limits: o.limits, ShmBytes: o.shmBytes, Pull: o.pull},
	}
	var err error
	if r.Platform, err = platform.Parse(o.platform); err != nil {
		return r, cmdenv.UsageError("%w", err)
	}
	for _, dir := range context {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return r, cmdenv.UsageError("the context %s is not a directory", dir)
		}
		r.Context = dir
	}
	for i, text := range o.secrets {
		id, file, ok := strings.Cut(text, ":")
		if !ok {
			value, err := sealing.ReadVariable(id, i)
			if err != nil {
				return r, err
			}
			r.Secrets[id] = value
			continue
		}
		value, err := os.ReadFile(file)
		if err != nil {
			return r, cmdenv.UsageError("read the secret %s: %w", id, err)
		}
		r.Secrets[id] = value
	}
	return r, nil
}
