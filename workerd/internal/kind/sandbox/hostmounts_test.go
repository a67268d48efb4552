//go:build linux

package sandbox_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
)

func TestHostMountsAreParsed(t *testing.T) {
	for line, want := range map[string]string{
		"/opt/sdk /etc/ca.pem:/etc/ssl/ca.pem /opt/sdk2/": "",
		"sdk":                      "absolute paths",
		"/opt/sdk:":                "absolute paths",
		"/opt/sdk:/sdk:ro":         "always read-only",
		"/opt/sdk:/":               "need /workspace",
		"/run":                     "need /run/secrets",
		"/opt:/dev/sdk":            "need /dev",
		"/a:/sdk /b:/sdk/b":        "overlaps the mount at /sdk",
		"/a:/sdk/a/b /b:/sdk":      "overlaps the mount at /sdk/a/b",
		"/a:/sdk /b:/sdk/":         "overlaps the mount at /sdk",
		"/sdk/a /sdk/b /sdk/b/c/d": "overlaps the mount at /sdk/b",
	} {
		_, err := sandbox.ParseHostMounts(strings.Fields(line))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

// Comparing all pairs would take minutes.
func TestManyHostMountsAreParsed(t *testing.T) {
	var texts []string
	for i := range testenv.Shrink(t, 200_000, 1000) {
		texts = append(texts, fmt.Sprint("/opt/", i))
	}
	testenv.CheckFastestTry(t, "parsing the mounts", 10*time.Second, func() time.Duration {
		startedAt := time.Now()
		_, err := sandbox.ParseHostMounts(texts)
		testenv.Must(t, err)
		return time.Since(startedAt)
	})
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
