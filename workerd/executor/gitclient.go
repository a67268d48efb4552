package executor

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/internal/git/gitlogin"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// SetSecrets gives the task the job's secrets. The secret with the job's git credentials goes to
// GitCredentials instead of Secrets, because only the worker may use it.
func (t *Task) SetSecrets(secrets map[string][]byte) {
	t.Secrets = secrets
	if id := t.Spec.GetGit().GetCredentialsSecret(); id != "" {
		// Make the slice non-nil even if the secret is missing, so that the checkout fails.
		t.GitCredentials = append([]byte{}, secrets[id]...)
		t.Secrets = maps.Clone(secrets)
		delete(t.Secrets, id)
	}
}

// listMaskedValues returns the secret values that must be masked in the log and the outcome.
func (t Task) listMaskedValues() [][]byte {
	values := slices.Collect(maps.Values(t.Secrets))
	if len(t.GitCredentials) > 0 {
		// the checkout reports invalid credentials
		login, _ := gitlogin.Parse(t.GitCredentials, t.Spec.GetGit().GetUrl())
		values = append(append(values, t.GitCredentials), login.Forms()...)
	}
	return values
}

// SecretVariables returns the secrets that the job's command gets as variables, each as NAME=VALUE. No other
// process may get them. The error is a *jobfault.Failure.
func (t Task) SecretVariables() (env []string, _ error) {
	for _, name := range t.Spec.GetSecretEnv() {
		value, isSecret := t.Secrets[name]
		if !isSecret || slices.Contains(value, 0) {
			return nil, jobfault.Failed("the variable %.130q needs a secret of that name without a zero byte", name)
		}
		if err := jobkind.CheckSecretVariable(t.Spec, name, string(value)); err != nil {
			return nil, jobfault.Failed("%s", err)
		}
		env = append(env, name+"="+string(value))
	}
	return env, nil
}
