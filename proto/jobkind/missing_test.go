package jobkind

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// OCluster's workers support secrets, and the gateway does not announce that feature.
func TestSecretsAreSupportedUnlessMissing(t *testing.T) {
	needed := Required(&pb.JobSpec{Sealed: &pb.SealedSecrets{Key: "k"}})
	if needed != Secrets {
		t.Errorf("a job with secrets requires %v", needed)
	}
	for _, hello := range []*pb.WorkerHello{{}, {Features: []string{"concurrency"}}} {
		if !Supported(hello).Has(Secrets) {
			t.Errorf("%v takes no secrets", hello)
		}
		hello.Missing = []*pb.MissingFeature{{Name: "secrets"}}
		if Supported(hello).Has(Secrets) {
			t.Errorf("%v takes secrets", hello)
		}
	}
}
