package backups

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/weirbuild/weir/internal/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func useKeys(t *testing.T, id, secret string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": id, "AWS_ACCESS_KEY": id, "AWS_SECRET_ACCESS_KEY": secret, "AWS_SECRET_KEY": secret, "AWS_SESSION_TOKEN": "",
		"AWS_REGION": "", "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_CONFIG_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
}

// startS3 runs versitygw with TLS on loopback. It keeps objects as files in dir.
func startS3(t *testing.T) (endpoint, dir string) {
	testenv.Slow(t, "needs an S3 server")
	cache, err := os.UserCacheDir()
	must(t, err)
	program := filepath.Join(cache, "weir", "versitygw-v1.8.0", "versitygw") // as in .ci/s3
	if _, err := os.Stat(program); err != nil {
		testenv.Missing(t, "an S3 server: run make test-deps")
	}
	ca, err := mtls.NewAuthority("s3", time.Hour)
	must(t, err)
	pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: "s3", Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	must(t, err)
	cert, key, dir := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key"), t.TempDir()
	must(t, pair.Save(cert, key))
	t.Setenv("SSL_CERT_FILE", cert)
	address, err := freeport.Find("127.0.0.1")
	must(t, err)
	server := exec.CommandContext(t.Context(), program, "--quiet", "--port", address, "--cert", cert, "--key", key, "posix", "--sidecar", t.TempDir(), dir)
	server.Env, server.Stderr = []string{"ROOT_ACCESS_KEY=weir", "ROOT_SECRET_KEY=right"}, os.Stderr
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	for begun, tick := time.Now(), time.Tick(20*time.Millisecond); ; <-tick {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
			return "https://" + address, dir
		}
		if time.Since(begun) > time.Minute {
			t.Fatal(err)
		}
	}
}

func TestS3(t *testing.T) {
	endpoint, dir := startS3(t)
	open := func(place, secret string) *S3 {
		useKeys(t, "weir", secret)
		store, err := OpenS3(place, S3Options{Endpoint: endpoint})
		must(t, err)
		return store
	}
	beside := open("s3://backups", "right")
	must(t, beside.client.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}))
	for _, name := range []string{"ci-other", "ci/below/file"} {
		must(t, beside.Put(t.Context(), name, strings.NewReader("x"), 1))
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

func TestS3Mistakes(t *testing.T) {
	useKeys(t, "", "")
	for _, c := range []struct{ place, endpoint, want string }{
		{"s3://", "https://127.0.0.1", "s3://BUCKET/PREFIX"},
		{"s3://backups", "http://127.0.0.1", "https://HOST"},
		{"s3://backups", "https://id:hidden@127.0.0.1", "https://HOST"},
		{"s3://backups", "https://127.0.0.1", "AWS_ACCESS_KEY_ID"},
	} {
		if _, err := OpenS3(c.place, S3Options{Endpoint: c.endpoint}); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s at %s: %v", c.place, c.endpoint, err)
		}
	}
}
