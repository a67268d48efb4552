package s3test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/weirbuild/weir/internal/testenv"
)

// StartWithPolicy is like Start, but makes a bucket, and uses credentials that have only the policy in a page of the manual.
func StartWithPolicy(t *testing.T, bucket, page string) (endpoint, dir string) {
	endpoint, dir = Start(t)
	text, err := os.ReadFile(page)
	testenv.Must(t, err)
	_, policy, _ := strings.Cut(string(text), "```json\n")
	policy, _, _ = strings.Cut(policy, "```")
	// This server attaches policies to buckets, so each statement must name its user.
	policy = strings.ReplaceAll(policy, `"Effect"`, `"Principal": {"AWS": "narrow"}, "Effect"`)

	UseKeys(t, "narrow", "right")
	admin := exec.CommandContext(t.Context(), FindProgram(t), "admin", "--endpoint-url", endpoint, "--access", "weir", "--secret", "right",
		"create-user", "--access", "narrow", "--secret", "right", "--role", "user")
	if out, err := admin.CombinedOutput(); err != nil {
		t.Fatalf("make the user: %v: %s", err, out)
	}
	root, err := minio.New(strings.TrimPrefix(endpoint, "https://"), &minio.Options{
		Creds:  credentials.NewStaticV4("weir", "right", ""),
		Secure: true,
	})
	testenv.Must(t, err)
	testenv.Must(t, root.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{}))
	testenv.Must(t, root.SetBucketPolicy(t.Context(), bucket, policy))
	return endpoint, dir
}
