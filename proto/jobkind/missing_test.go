package jobkind

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// Released workers support secrets without announcing that feature.
func TestSecretsAreSupportedUnlessMissing(t *testing.T) {
	needed := Required(&pb.JobSpec{Sealed: &pb.SealedSecrets{Key: "k"}})
	if needed != Secrets || needed.Above(1) != 0 {
		t.Errorf("a job with secrets requires %v, from level %d", needed, needed.Level())
	}
	for _, hello := range []*pb.WorkerHello{{FeatureLevel: 1}, {FeatureLevel: 4, Features: []string{"concurrency"}}} {
		if !Supported(hello).Has(Secrets) {
			t.Errorf("%v takes no secrets", hello)
		}
		hello.Missing = []*pb.MissingFeature{{Name: "secrets"}}
		if Supported(hello).Has(Secrets) {
			t.Errorf("%v takes secrets", hello)
		}
	}
}
