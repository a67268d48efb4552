package cistep

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/credentials/sealing"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestStepKeyDependsOnSecretIDsButNotTheirFiles(t *testing.T) {
	keyWith := func(files ...string) string {
		secrets := sealing.Secrets{Files: files}
		key, err := Step{ID: "step", SecretIDs: secrets.SortedIDs()}.makeKey("p", &pb.JobSpec{})
		testenv.Must(t, err)
		return key
	}
	if keyWith("staging:file") == keyWith("production:file") {
		t.Error("builds with different secrets share a key")
	}
	if keyWith("a:/tmp/1", "b:/tmp/2") != keyWith("b:/tmp/3", "a:/tmp/4") {
		t.Error("a retry with the secrets in other files gets another key")
	}
}
