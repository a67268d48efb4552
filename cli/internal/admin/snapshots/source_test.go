package snapshots

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestSnapshotFromS3(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/backups/a.snap" && r.URL.Path != "/backups/ci/a.snap" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		http.ServeContent(w, r, "", time.Now(), strings.NewReader("a snapshot"))
	}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for name, value := range map[string]string{
		"SSL_CERT_FILE": ca, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "r1", "AWS_CONFIG_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
	for source, refusal := range map[string]string{
		"s3://backups/a.snap": "", "s3://backups/ci/a.snap": "",
		"s3://backups/b.snap": "does not exist", "s3://backups": "a prefix", "s3://backups/ci/": "a prefix", "s3://backups/ci": "a prefix",
		ca: "in a bucket",
	} {
		f, release, err := openSnapshot(t.Context(), new(cmdenv.Env), source, s3.Options{Endpoint: server.URL})
		if err != nil {
			if refusal == "" || !strings.Contains(err.Error(), refusal) {
				t.Errorf("%s: %v", source, err)
			}
			continue
		}
		if text, err := io.ReadAll(f); refusal != "" || string(text) != "a snapshot" {
			t.Errorf("%s has %q, %v", source, text, err)
		}
		release()
	}
}

func TestInspectFailsIfAllSnapshotsAreInvalid(t *testing.T) {
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "a.snap"), []byte("not a snapshot"), 0o600))
	if _, _, err := Inspect(t.Context(), new(cmdenv.Env), dir, s3.Options{}); err == nil || !strings.Contains(err.Error(), "a.snap") {
		t.Errorf("the error is %v", err)
	}
}
