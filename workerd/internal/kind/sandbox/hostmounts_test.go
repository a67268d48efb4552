//go:build linux

package sandbox_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
)

func TestHostMountsAreParsed(t *testing.T) {
	for line, want := range map[string]string{
		"/opt/sdk /etc/ca.pem:/etc/ssl/ca.pem /opt/sdk2/": "",
		"sdk":               "absolute paths",
		"/opt/sdk:":         "absolute paths",
		"/opt/sdk:/sdk:ro":  "always read-only",
		"/opt/sdk:/":        "need /workspace",
		"/run":              "need /run/secrets",
		"/opt:/dev/sdk":     "need /dev",
		"/a:/sdk /b:/sdk/b": "overlaps the mount at /sdk",
	} {
		_, err := sandbox.ParseHostMounts(strings.Fields(line))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

func TestHostMountsShowNothingPrivate(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"var/state/git", "var/state2", "run"} {
		testenv.Must(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
	}
	testenv.Must(t, os.Symlink("var", dir+"/link"))
	socket, err := net.Listen("unix", dir+"/run/s")
	testenv.Must(t, err)
	defer socket.Close()
	for source, want := range map[string]string{
		"var": "its state", "var/state/git": "its state", "link/state": "its state", "link/state/missing": "its state",
		"run": "is a socket", "run/s": "is a socket", "var/state2": "", "missing": "",
	} {
		for _, hasTeams := range []bool{true, false} {
			mounts := &sandbox.HostMounts{List: []sandbox.HostMount{{Source: filepath.Join(dir, source), Target: "/m"}},
				Private: map[string]string{dir + "/link/state": "its state"}, RefusesSockets: hasTeams}
			isRefused := want == "its state" || (want != "" && hasTeams)
			if err := mounts.Check(); (err != nil) != isRefused || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("%s, with teams %v: %v", source, hasTeams, err)
			}
		}
	}
}
