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
func (es *Engines) openCommand(env workerd.Env) (Executors, error) {
	err := es.openHost(env)
	return Executors{"command": es.commands}, err
}

// openCustom makes the executors of the operator's own kinds of job. Their programs run like
// commands.
func (es *Engines) openCustom(env workerd.Env) (Executors, error) {
	if err := es.openHost(env); err != nil {
		return nil, err
	}
	executors := Executors{}
	for _, text := range es.custom {
		kind, err := custom.ParseKind(text)
		kind.User = es.jobUser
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
		executors[name] = custom.New(kind, es.commands)
	}
	return executors, nil
}

func (es *Engines) checkCustom() error {
	var errs []error
	for _, text := range es.custom {
		_, err := custom.ParseKind(text)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// openHealthCommand sets up the operator's --health-command. It runs on the host even if no job is
// allowed to.
func (es *Engines) openHealthCommand(env workerd.Env) error {
	if es.cfg.HealthCommand == "" {
		return nil
	}
	if es.commands == nil {
		if err := es.openHostExecutor(env); err != nil {
			return err
		}
	}
	env.SetHealthCommand(func(ctx context.Context) error {
		return es.commands.RunHealthCommand(ctx, es.cfg.HealthCommand, es.cfg.Pool)
	})
	return nil
}

// openHost prepares for jobs that run on this host.
func (es *Engines) openHost(env workerd.Env) error {
	if es.commands != nil {
		return nil
	}
	if runtime.GOOS == "windows" {
		env.Logger.Warn("jobs run as the worker's own account and can read its files, including its capability")
	} else if es.cfg.JobUser == "" {
		env.Logger.Warn("jobs run as the worker's own user and can read its files, including its capability: " +
			"set --job-user before you use secrets")
	}
	if runtime.GOOS == "linux" && es.canCreateUserNamespaces() {
		env.Feature("userns")
	}
	return es.openHostExecutor(env)
}

func (es *Engines) openHostExecutor(env workerd.Env) error {
	paths := command.Paths(cmp.Or(es.cfg.JobPaths, string(command.AutoPaths)))
	if paths == command.AutoPaths && es.cfg.AllSlots() == 1 {
		paths = command.HostPaths // With one slot, host paths are the same for all jobs anyway.
	}
	isolated, err := es.openHostIsolation(env)
	if err != nil {
		return err
	}
	c := command.Config{Settings: es.jobDirs(env, env.WorkDir, env.Logger.Named("command")), Runner: es.runner, Grace: es.cfg.Grace,
		Networks: es.networks.policy, Paths: paths, Isolation: isolated, Limits: es.limits}
	c.Hide = []string{env.StateDir}
	c.Secrets, c.WhyNoSecrets = es.tryOpenSecrets(env.WorkDir)
	es.commands, err = command.New(c)
	return err
}

// canCreateUserNamespaces reports whether a command job can create a user namespace and become root in it.
// Rootless builds need that.
func (es *Engines) canCreateUserNamespaces() bool {
	var exit supervise.Exit
	err := outage.CallWithin(context.Background(), "unshare", outage.AnswerTimeout, func(ctx context.Context) (err error) {
		exit, err = es.runner.Run(ctx, supervise.Command{
			Argv: []string{"unshare", "--user", "--map-root-user", "true"}, Dir: "/", User: es.jobUser,
			Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
		}, io.Discard)
		return err
	})
	return err == nil && exit == supervise.Exit{}
}
