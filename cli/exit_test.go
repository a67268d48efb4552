//go:build linux

package cli

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
)

// A node exits with 2 if its configuration is invalid. Service managers restart a node after any
// other exit, but this one needs an operator.
func TestMisconfiguredServerExitsWithTwo(t *testing.T) {
	for name, test := range map[string]struct {
		spoil func(dir string) error
		says  string
	}{
		"another log store": {func(dir string) error {
			return errors.Join(os.MkdirAll(dir+"/data/log", 0o700), os.WriteFile(dir+"/data/log/wal-meta.db", nil, 0o600))
		}, "start the node with --log-store wal"},
		"the key of another certificate": {func(dir string) error {
			return os.Rename(dir+"/tls/n2/node-key.pem", dir+"/tls/n1/node-key.pem")
		}, "private key does not match"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, args := range []string{"ca create", "cert create --host 127.0.0.1 --name n1", "cert create --host 127.0.0.1 --name n2"} {
				if code, _, said := run(t, strings.Fields("tls "+args+" --dir "+dir+"/tls")...); code != cmdenv.ExitOK {
					t.Fatal(said)
				}
			}
			testenv.Must(t, test.spoil(dir))
			args := []string{"server", "--data-dir", dir + "/data", "--tls-dir", dir + "/tls/n1", "--listen", "127.0.0.1:0",
				"--advertise", "127.0.0.1:7000", "--http-listen", ""}
			for _, args := range [][]string{append(args, "--check"), args} {
				if code, _, said := run(t, args...); code != cmdenv.ExitUsage || !strings.Contains(said, test.says) {
					t.Errorf("%q: exit code %d: %s", args, code, said)
				}
			}
		})
	}
}
