//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestOClusterServeRefusesWrongSettings(t *testing.T) {
	dir := t.TempDir()
	key, ids, missing := filepath.Join(dir, "key.pem"), filepath.Join(dir, "ids.json"), filepath.Join(dir, "missing")
	if _, err := identity.Load(key); err != nil {
		t.Fatal(err)
	}
	testenv.Must(t, os.WriteFile(ids, []byte(`{"ids":[{"hash":"`+strings.Repeat("00", 32)+`"}]}`), 0o600))
	for want, args := range map[string][]string{
		"is missing or empty":      {"--key", key, "--ids", missing},
		"read the server's key":    {"--key", missing, "--ids", ids},
		"does not belong to --key": {"--key", key, "--ids", ids},
		"want 1s to 720h":          {"--key", key, "--time-limit", "1000h"},
	} {
		code, _, stderr := run(t, append([]string{"ocluster", "serve", "--connect", missing}, args...)...)
		if code != 2 || !strings.Contains(stderr, want) {
			t.Errorf("%v: exit code %d, %q; want %q", args, code, stderr, want)
		}
	}
}
