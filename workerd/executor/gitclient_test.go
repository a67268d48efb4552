package executor

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// secretPrinter prints the ids of its secrets, and a login as a server might repeat it.
type secretPrinter struct{}

func (secretPrinter) Run(_ context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	for id := range t.Secrets {
		fmt.Fprint(out, id, " ")
	}
	fmt.Fprint(out, "ann:sesame, sesame, Basic YW5uOnNlc2FtZQ==.")
	return Failed("sesame is wrong"), nil
}

func TestGitCredentialsAreMaskedAndKeptFromTheBuild(t *testing.T) {
	task := Task{Spec: &pb.JobSpec{Git: &pb.GitContext{Url: "https://example.org/a.git", CredentialsSecret: "git"}}}
	task.SetSecrets(map[string][]byte{"git": []byte("ann:sesame\n"), "other": []byte("value")})
	var log bytes.Buffer
	o, err := Masked(secretPrinter{}).Run(t.Context(), task, &log)
	if err != nil || log.String() != "other ***, ***, Basic ***." || o.Message != "*** is wrong" {
		t.Errorf("%v, %v, log %q", o, err, log.String())
	}
}

func TestSecretVariableOfAContainerMustBeUTF8(t *testing.T) {
	task := Task{Spec: &pb.JobSpec{SecretEnv: []string{"A"}, Kind: &pb.JobSpec_Command{}}, Secrets: map[string][]byte{"A": []byte("p\xe4ss")}}
	if env, err := task.SecretVariables(); err != nil || env[0] != "A=p\xe4ss" {
		t.Errorf("a host job gets %q, %v", env, err)
	}
	task.Spec.Kind = &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{}}
	if env, err := task.SecretVariables(); err == nil {
		t.Errorf("a container gets %q", env)
	}
}
