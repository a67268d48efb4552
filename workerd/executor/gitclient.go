package executor

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/internal/gitlogin"
)

// SetSecrets gives the task the job's secrets. Its git credentials are for the worker, so they are kept apart.
func (t *Task) SetSecrets(secrets map[string][]byte) {
	t.Secrets = secrets
	if id := t.Spec.GetGit().GetCredentialsSecret(); id != "" {
		t.GitCredentials = append([]byte{}, secrets[id]...) // never nil: without them, the job must fail
		t.Secrets = maps.Clone(secrets)
		delete(t.Secrets, id)
	}
}

// listMaskedValues returns what neither the log nor the outcome may show.
func (t Task) listMaskedValues() [][]byte {
	values := slices.Collect(maps.Values(t.Secrets))
	if len(t.GitCredentials) > 0 {
		login, _ := gitlogin.Parse(t.GitCredentials, t.Spec.GetGit().GetUrl()) // if they are invalid, the checkout says so
		values = append(append(values, t.GitCredentials), login.Forms()...)
	}
	return values
}
