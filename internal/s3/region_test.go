package s3

import (
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
)

// Signing a URL shows the server's name, and makes no connection.
func TestDualStackNames(t *testing.T) {
	s3test.UseKeys(t, "id", "secret")
	t.Setenv("AWS_REGION", "eu-west-1")
	for _, c := range []struct{ endpoint, setting, want string }{
		{"", "", "s3.dualstack."},
		{"", "true", "s3.dualstack."},
		{"", "False", "s3."},
		{"https://s3.eu-west-1.amazonaws.com", "", "s3."},
		{"https://s3.eu-west-1.amazonaws.com", "true", "s3."},
		{"https://s3.dualstack.eu-west-1.amazonaws.com", "false", "s3.dualstack."},
	} {
		t.Setenv("AWS_USE_DUALSTACK_ENDPOINT", c.setting)
		place, err := Open("s3://backups", Options{Endpoint: c.endpoint})
		testenv.Must(t, err)
		for region, client := range map[string]*minio.Client{
			"eu-west-1": place.Client(),
			"us-west-2": place.followRegion(minio.ErrorResponse{Region: "us-west-2"}),
		} {
			signed, err := client.PresignedGetObject(t.Context(), place.Bucket, "key", time.Minute, nil)
			testenv.Must(t, err)
			if want := "backups." + c.want + region + ".amazonaws.com"; signed.Host != want {
				t.Errorf("endpoint %q, setting %q: the server is %s, want %s", c.endpoint, c.setting, signed.Host, want)
			}
		}
	}
}
