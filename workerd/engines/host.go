package engines

import (
	"cmp"
	"context"
	"errors"
	"io"
	"runtime"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/kind/command"
	"github.com/weirbuild/weir/workerd/internal/kind/custom"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// openCommand makes the executor of commands on this host.
func (x *Engines) openCommand(env workerd.Env) (Executors, error) {
	err := x.openHost(env)
	return Executors{"command": x.commands}, err
}

// openCustom makes the executors of the operator's own kinds of job. Their programs run like
// commands.
func (x *Engines) openCustom(env workerd.Env) (Executors, error) {
	if err := x.openHost(env); err != nil {
		return nil, err
	}
	executors := Executors{}
	for _, text := range x.custom {
		kind, err := custom.ParseKind(text)
		kind.User = x.jobUser
		if err == nil {
			err = kind.Check()
		}
		if err != nil {
			return nil, err
		}
		name := jobkind.Custom(kind.Name)
		if executors[name] != nil {
			return nil, misconfig.Errorf("custom kind %s has two programs: give --custom only once for it", kind.Name)
		}
		executors[name] = custom.New(kind, x.commands)
	}
	return executors, nil
}

func (x *Engines) checkCustom() error {
	var errs []error
	for _, text := range x.custom {
		_, err := custom.ParseKind(text)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// openHealthCommand sets up the operator's --health-command. It runs on the host even if no job is
// allowed to.
func (x *Engines) openHealthCommand(env workerd.Env) error {
	if x.cfg.HealthCommand == "" {
		return nil
	}
	if x.commands == nil {
		if err := x.openHostExecutor(env); err != nil {
			return err
		}
	}
	env.SetHealthCommand(func(ctx context.Context) error {
		return x.commands.RunHealthCommand(ctx, x.cfg.HealthCommand, x.cfg.Pool)
	})
	return nil
}

// openHost prepares for jobs that run on this host.
func (x *Engines) openHost(env workerd.Env) error {
	if x.commands != nil {
		return nil
	}
	if runtime.GOOS == "windows" {
		env.Logger.Warn("jobs run as the worker's own account and can read its files, including its capability")
	} else if x.cfg.JobUser == "" {
		env.Logger.Warn("jobs run as the worker's own user and can read its files, including its capability: set --job-user before you use secrets")
	}
	if runtime.GOOS == "linux" && x.canCreateUserNamespaces() {
		env.Feature("userns")
	}
	return x.openHostExecutor(env)
}

func (x *Engines) openHostExecutor(env workerd.Env) error {
	paths := command.Paths(cmp.Or(x.cfg.JobPaths, string(command.AutoPaths)))
	if paths == command.AutoPaths && x.cfg.AllSlots() == 1 {
		paths = command.HostPaths // With one slot, host paths are the same for all jobs anyway.
	}
	isolated, err := x.openHostIsolation(env)
	if err != nil {
		return err
	}
	c := command.Config{Settings: x.jobDirs(env, env.WorkDir, env.Logger.Named("command")), Runner: x.runner, Grace: x.cfg.Grace,
		Networks: x.networks.policy, Paths: paths, Isolation: isolated, Limits: x.limits}
	c.Hide = []string{env.StateDir}
	c.Secrets, c.WhyNoSecrets = x.tryOpenSecrets(env.WorkDir)
	x.commands, err = command.New(c)
	return err
}

// canCreateUserNamespaces reports whether a command job can create a user namespace and become root in it.
// Rootless builds need that.
func (x *Engines) canCreateUserNamespaces() bool {
	var exit supervise.Exit
	err := outage.CallWithin(context.Background(), "unshare", outage.AnswerTimeout, func(ctx context.Context) (err error) {
		exit, err = x.runner.Run(ctx, supervise.Command{
			Argv: []string{"unshare", "--user", "--map-root-user", "true"}, Dir: "/", User: x.jobUser,
			Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
		}, io.Discard)
		return err
	})
	return err == nil && exit == supervise.Exit{}
}
