package s3

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/weirbuild/weir/internal/testenv"
)

// hangingProvider is like a profile whose credential_process does not end until it is released.
type hangingProvider struct {
	credentials.Static
	release chan struct{}
}

func (p *hangingProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	<-p.release
	return credentials.Value{AccessKeyID: "late"}, nil
}

func TestKeysFromAHangingProgram(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	synctest.Test(t, func(t *testing.T) {
		program := &hangingProvider{release: make(chan struct{})}
		keys := credentials.New(timedKeys{credentials.New(program)})
		if _, err := keys.GetWithContext(nil); err == nil || !strings.Contains(err.Error(), "credential_process") {
			t.Errorf("while it hangs: %v", err)
		}
		close(program.release)
		synctest.Wait()
		if got, err := keys.GetWithContext(nil); err != nil || got.AccessKeyID != "late" {
			t.Errorf("after it has ended: %q, %v", got.AccessKeyID, err)
		}
	})
}
