package snapshotagent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestS3(t *testing.T) {
	endpoint, dir := s3test.Start(t)
	open := func(place, secret string) *S3 {
		s3test.UseKeys(t, "weir", secret)
		store, err := OpenS3(place, s3.Options{Endpoint: endpoint})
		testenv.Must(t, err)
		return store
	}
	beside := open("s3://backups", "right")
	testenv.Must(t, beside.Client().MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}))
	for _, name := range []string{"ci-other", "ci/below/file"} {
		testenv.Must(t, beside.Put(t.Context(), name, strings.NewReader("x"), 1))
	}
	testStore(t, open("s3://backups/ci", "right"))
	if text, err := os.ReadFile(filepath.Join(dir, "backups/ci/weir-01234567-20260301T050000Z.snap")); string(text) != "snapshot 6" {
		t.Errorf("the object has %q, %v", text, err)
	}
	var object strings.Builder
	if err := beside.Download(t.Context(), "ci/weir-01234567-20260301T050000Z.snap", &object); err != nil || object.String() != "snapshot 6" {
		t.Errorf("downloaded %q, %v", &object, err)
	}
	for want, store := range map[string]*S3{"signature": open("s3://backups", "wrong"), "does not exist": open("s3://missing", "right")} {
		if _, err := store.List(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
}

func TestS3WithTheManualsPolicy(t *testing.T) {
	endpoint, _ := s3test.StartWithPolicy(t, "backups", "../../../../docs/operate/backup.md")
	store, err := OpenS3("s3://backups/weir", s3.Options{Endpoint: endpoint})
	testenv.Must(t, err)
	testStore(t, store)
	store.Prefix = "other/"
	if _, err := store.List(t.Context()); err == nil {
		t.Error("the policy allows another prefix")
	}
}

func TestS3ConfirmsWritesWithoutETag(t *testing.T) {
	var server s3test.Fake
	endpoint := server.Start(t)
	for i, faults := range []s3test.Faults{
		{NoETags: true}, {NoETags: true, NoConditions: true}, {HasFilter: true},
	} {
		server.SetFaults(faults)
		store, err := OpenS3("s3://backups", s3.Options{Endpoint: endpoint})
		testenv.Must(t, err)
		name := fmt.Sprint("snapshot", i)
		for what, err := range map[string]error{
			"a snapshot":      store.Put(t.Context(), name, strings.NewReader("text"), 4),
			"a plain write":   store.PutObject(t.Context(), name+"-plain", strings.NewReader("text"), 4, minio.PutObjectOptions{}),
			"a copy":          store.CopyObject(t.Context(), "snapshot0", name+"-copy", 4),
			"another version": store.PutObject(t.Context(), "changing", strings.NewReader(name[:i+1]), int64(i+1), minio.PutObjectOptions{}),
		} {
			if (err != nil) != faults.HasFilter {
				t.Errorf("%s with %+v: %v", what, faults, err)
			}
		}
	}
}

func TestS3Mistakes(t *testing.T) {
	s3test.UseKeys(t, "", "")
	for _, c := range []struct{ place, endpoint, want string }{
		{"s3://", "https://127.0.0.1", "s3://BUCKET/PREFIX"},
		{"s3://backups", "http://127.0.0.1", "https://HOST"},
		{"s3://backups", "https://id:hidden@127.0.0.1", "https://HOST"},
		{"s3://backups", "https://127.0.0.1", "AWS_ACCESS_KEY_ID"},
	} {
		if _, err := OpenS3(c.place, s3.Options{Endpoint: c.endpoint}); err == nil ||
			!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s at %s: %v", c.place, c.endpoint, err)
		}
	}
}
