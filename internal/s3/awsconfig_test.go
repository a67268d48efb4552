package s3

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestAWSConfigFile(t *testing.T) {
	const text = `# a comment
[default]
region = eu-west-1
a line without a value
[profile  ci]
Endpoint_URL = https://example.org/a#b
[profile ci.local]
services = local
[services local]
sts =
  endpoint_url = https://sts.example.org
s3 =
  # endpoint_url = https://old.example.org
  endpoint_url = https://s3.example.org:9000
[profile indented]
  cli_pager =
# a comment ends nothing
    region = nested-1

  endpoint_url = https://indented.example.org
  output =
 region = eu-west-2
 cli_pager =
 [profile indented.local]
	services = indented
[services indented]
	sts =
		endpoint_url = https://sts.example.org
	s3 =
		endpoint_url = https://s3.example.org:9001
`
	file := filepath.Join(t.TempDir(), "config")
	testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
	t.Setenv("AWS_CONFIG_FILE", file)
	for _, name := range []string{"REGION", "DEFAULT_REGION", "ENDPOINT_URL", "ENDPOINT_URL_S3", "IGNORE_CONFIGURED_ENDPOINT_URLS"} {
		t.Setenv("AWS_"+name, "")
	}
	for _, c := range []struct{ profile, region, endpoint string }{
		{"", "eu-west-1", ""},
		{"ci", "", "https://example.org/a#b"},
		{"ci.local", "", "https://s3.example.org:9000"},
		{"indented", "eu-west-2", "https://indented.example.org"},
		{"indented.local", "", "https://s3.example.org:9001"},
	} {
		t.Setenv("AWS_PROFILE", c.profile)
		config, err := loadAWSConfig()
		testenv.Must(t, err)
		if region, endpoint := config.region(), config.serviceEndpoint("s3"); region != c.region || endpoint != c.endpoint {
			t.Errorf("profile %q has region %q and endpoint %q, want %q and %q", c.profile, region, endpoint, c.region, c.endpoint)
		}
	}
}

func TestBadAWSConfigShowsNoValue(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	t.Setenv("AWS_CONFIG_FILE", file)
	testenv.Must(t, os.WriteFile(file, []byte("[default]\naws_session_token = `hunter2\n"), 0o600))
	_, err := loadAWSConfig()
	if err == nil || !strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("want an error that names the file, but not the token; got %v", err)
	}
}
