package s3

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestProfileWithoutKeysSaysWhy(t *testing.T) {
	s3test.UseKeys(t, "", "")
	file := filepath.Join(t.TempDir(), "config")
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_CONFIG_FILE", file)
	t.Setenv("AWS_PROFILE", "ci")
	reasons := map[string]string{
		"[profile other]":                                                                       `"ci" does not exist`,
		"[profile ci]\nregion = r1":                                                             "it has no aws_access_key_id",
		"[profile ci]\naws_secret_access_key = hunter2":                                         "must both be set",
		"[profile ci]\naws_secret_access_key hunter2":                                           file + " has a line",
		"[profile ci]\nrole_arn = arn:aws:iam::1:role/ci":                                       "role_arn",
		"[profile ci]\ncredential_process = no-such-tool x":                                     "no-such-tool",
		"[profile ci]\nsso_role_name = r\nsso_account_id = 1\nsso_start_url = https://sso.test": "aws sso login",
	}
	if runtime.GOOS != "windows" {
		reasons["[profile ci]\ncredential_process = cat /no/such/keys"] = "/no/such/keys"
	}
	for text, want := range reasons {
		testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
		_, err := Open("s3://backups", Options{Endpoint: "https://127.0.0.1:1"})
		if err == nil || !strings.Contains(err.Error(), "profile ci") || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}
