//go:build unix

package logins

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// The precedence decides between two logins, and a helper is asked only for a registry that the job names.
func TestConfigWithWorkerLogins(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	const worker = `{"username":"worker","password":"w"}`
	for file, text := range map[string]string{
		"docker-credential-sound":  "#!/bin/sh\necho '{\"Username\":\"helper\",\"Secret\":\"h\"}'\n",
		"docker-credential-broken": "#!/bin/sh\nexit 1\n",
		"config.json": `{"auths":{"https://plain.test":` + worker + `,"both.test":` + worker + `,"stub.test":` + worker +
			`,"https://index.docker.io/v1/":` + worker + `},
			"credHelpers":{"named.test":"sound","unnamed.test":"sound","named.broken.test":"broken"},"proxies":{"default":{"httpProxy":"proxy.test"}}}`,
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o700))
	}
	own, err := Of(map[string][]byte{Secret: []byte(`{"auths":{"https://both.test":{"auth":"am9iOmo="},"docker.io":{"auth":"am9iOmo="},"stub.test":{},
		"job.test":{"auth":"am9iOmo="}}}`)})
	testenv.Must(t, err)
	for precedence, want := range map[Precedence]map[string]string{
		JobFirst:    {"https://both.test": "job:j", "docker.io": "job:j"},
		WorkerFirst: {"both.test": "worker:w", "https://index.docker.io/v1/": "worker:w"},
	} {
		maps.Copy(want, map[string]string{"job.test": "job:j", "plain.test": "worker:w", "stub.test": "worker:w", "named.test": "helper:h"})
		text, err := own.ConfigWithWorkerLogins(dir, precedence, func(registry string) bool { return strings.HasPrefix(registry, "named.") })
		if err == nil || !strings.Contains(err.Error(), "named.broken.test") {
			t.Errorf("the broken helper: %v", err)
		}
		var file map[string]map[string]login
		testenv.Must(t, json.Unmarshal(text, &file))
		got := map[string]string{}
		for key, l := range file["auths"] {
			pair, err := base64.StdEncoding.DecodeString(l.Auth)
			testenv.Must(t, err)
			got[key] = string(pair)
		}
		if len(file) != 1 || !maps.Equal(got, want) {
			t.Errorf("got %v in %s", got, text)
		}
	}
}
