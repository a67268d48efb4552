package submit

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/sealing"
	"github.com/weirbuild/weir/internal/git/gitlogin"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// gitCredentialsID is the id of the secret that holds a job's git credentials.
const gitCredentialsID = "weir-git-credentials"

// gitCredentialOptions names the file or environment variable with a job's git credentials. Errors
// never quote these fields, because a user may have passed the credentials themselves by mistake.
type gitCredentialOptions struct {
	file, variable string
}

func (o *gitCredentialOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.file, "git-credentials", "",
		"`file` with a token, USER:PASSWORD or a private ssh key for --repo (- reads standard input); "+
			"it is encrypted like a secret, and the build does not get it")
	f.StringVar(&o.variable, "git-credentials-env", "", "`name` of an environment variable with the git credentials, instead of a file")
}

// addToJob reads the credentials, if a flag names them, and adds them to the job and its secrets.
func (o *gitCredentialOptions) addToJob(e *cmdenv.Env, f *pflag.FlagSet, spec *pb.JobSpec, secrets map[string][]byte) error {
	fromFile := f.Changed("git-credentials")
	fromVariable := f.Changed("git-credentials-env")
	value := []byte(os.Getenv(o.variable))
	switch {
	case !fromFile && !fromVariable:
		return nil
	case fromFile && fromVariable:
		return cmdenv.UsageError("give either --git-credentials or --git-credentials-env")
	case spec.Git == nil:
		return cmdenv.UsageError("git credentials need --repo")
	case secrets[gitCredentialsID] != nil:
		return cmdenv.UsageError("--secret %s: the git credentials have this id: choose another", gitCredentialsID)
	case fromVariable && len(value) == 0:
		return cmdenv.UsageError("--git-credentials-env: the variable is empty or not exported: give its name, without $")
	case fromFile:
		var err error
		if value, err = sealing.ReadFile(e, o.file); err != nil {
			if failed, ok := errors.AsType[*fs.PathError](err); ok {
				err = failed.Err
			}
			return cmdenv.UsageError("--git-credentials: cannot read the file: %w", err)
		}
	}
	if _, err := gitlogin.Parse(value, spec.Git.Url); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if strings.HasPrefix(spec.Git.Url, "http://") {
		e.PrintStatus("warning: --repo is http://, so the worker sends the git credentials unencrypted")
	}
	spec.Git.CredentialsSecret = gitCredentialsID
	secrets[gitCredentialsID] = value
	if err := seal.Check(secrets); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	return nil
}
