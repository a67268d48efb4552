//go:build linux

package docker

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// writeSecretFiles writes a job's secrets to files in memory, beside a docker configuration with
// its credentials. hide has the values that the log must not show in addition to the secrets.
func (e *Executor) writeSecretFiles(a *jobdir.Attempt, r *Request) (hide [][]byte, err error) {
	own, err := logins.Of(a.Task.Secrets)
	if err != nil {
		return nil, jobfault.Failed("%s", err)
	}
	r.Logins = own
	if len(a.Task.Secrets) == 0 {
		return nil, e.writeDockerConfig(*r, own.Config())
	}
	files := maps.Clone(a.Task.Secrets)
	delete(files, logins.Secret)
	if err := a.WriteSecrets(files); err != nil {
		return nil, err
	}
	r.SecretDir = a.SecretDir
	r.Secrets = slices.Sorted(maps.Keys(files))
	r.MaskedValues = slices.AppendSeq(slices.Clone(own.Values()), maps.Values(files))
	return own.Values(), e.writeDockerConfig(*r, own.Config())
}

// pickStepSecrets returns the values of the job's secrets that its steps can read.
func (r Request) pickStepSecrets(all map[string][]byte) (values [][]byte) {
	for _, id := range r.Secrets {
		values = append(values, all[id])
	}
	return values
}

// secretFlags returns the flags that give steps the job's secrets and the worker's variables.
// The variables are passed as secrets to keep them out of the cache key.
func (r Request) secretFlags() (flags []string) {
	for _, id := range r.Secrets {
		flags = append(flags, "--secret", "id="+id+",src="+filepath.Join(r.SecretDir, id))
	}
	for _, v := range r.Passed {
		if name, _, _ := strings.Cut(v, "="); !slices.Contains(r.Secrets, name) {
			flags = append(flags, "--secret", "id="+name+",env="+passedPrefix+name)
		}
	}
	return flags
}

// proxyArgs are build arguments that engines pass to all steps, and leave out of the cache key.
var proxyArgs = []string{"http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy"}

// buildArgs returns the job's build arguments and the worker's proxies, as NAME=VALUE. It
// leaves out a proxy with a password, because every user of the machine can read arguments.
func (r Request) buildArgs() (args []string) {
	named := map[string]bool{}
	for _, a := range r.Job.GetBuildArgs() {
		named[a.GetName()] = true
		if a.GetName() != namespaceArg {
			args = append(args, a.GetName()+"="+a.GetValue())
		}
	}
	for _, v := range r.Passed {
		name, value, _ := strings.Cut(v, "=")
		isProxy := slices.Contains(proxyArgs, strings.ToLower(name))
		if !named[name] && isProxy && !strings.Contains(value, "@") {
			args = append(args, v)
		}
	}
	return args
}

// passedPrefix keeps the variables for steps from affecting the program that starts the build.
const passedPrefix = "WEIR_PASSED_"

// passedEnv returns the variables for steps, with passedPrefix, for the environment of buildctl or
// docker.
func (r Request) passedEnv() (env []string) {
	for _, v := range r.Passed {
		env = append(env, passedPrefix+v)
	}
	return env
}

// writeDockerConfig writes or replaces a private configuration for the docker program.
func (e *Executor) writeDockerConfig(r Request, config []byte) (err error) {
	file := filepath.Join(r.ConfigDir(), "config.json")
	if r.SecretDir != "" {
		err = e.area.Secrets.WriteFile(file, config)
	} else if err = os.MkdirAll(r.ConfigDir(), 0o700); err == nil {
		err = os.WriteFile(file, config, 0o600)
	}
	if err != nil {
		return fmt.Errorf("make docker configuration: %w", err)
	}
	return nil
}

// maskError returns an error with the values masked in its text.
func maskError(err error, hide [][]byte) error {
	if err == nil || len(hide) == 0 {
		return err
	}
	if own, ok := errors.AsType[*jobfault.Failure](err); ok {
		return &jobfault.Failure{Text: mask.String(err.Error(), hide...), ExitCode: own.ExitCode, Remote: own.Remote}
	}
	if away, ok := errors.AsType[*outage.Error](err); ok {
		return &outage.Error{Service: away.Service, Err: errors.New(mask.String(away.Err.Error(), hide...)), After: away.After}
	}
	return errors.New(mask.String(err.Error(), hide...))
}
