//go:build linux

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

func TestServiceFilesStayWithinBothTrees(t *testing.T) {
	testenv.NeedRoot(t)
	dir := t.TempDir()
	setUp := exec.Command("sh", "-ec", `mkdir -p outside checkout/sql checkout/out checkout/loop; echo private >outside/key; cd checkout
		echo schema >schema; ln -s ../schema sql/linked; ln -s sql alias; mkfifo pipe
		ln -s ../../outside/key out/key; ln -s "$PWD/../outside" absolute; ln -s . loop/again`)
	setUp.Dir = dir
	if out, err := setUp.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range []struct{ source, target, copy, failure string }{
		{"alias", "/a/b", "a/b/linked", ""},
		{"schema", "/new/", "new/schema", ""},
		{"schema", "/etc", "etc/schema", ""},
		{"schema", "/up/key", "key", ""},
		{"schema", "/file", "file", ""},
		{"sql", "/file", "", "cannot be made in its image"},
		{"nosuch", "/a", "", "does not exist in the checkout"},
		{"out", "/a", "", `"out/key" is a link that is absolute or leads out`},
		{"absolute/key", "/a", "", "leads out"},
		{"../outside/key", "/a", "", "leads out"},
		{"loop", "/a", "", "loop of symbolic links"},
		{"pipe", "/a", "", "neither a file nor a directory"},
	} {
		tree := t.TempDir()
		if err := errors.Join(os.Mkdir(tree+"/etc", 0o755), os.Symlink("../..", tree+"/up"), os.WriteFile(tree+"/file", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		err := copyServiceFiles(t.Context(), dir+"/checkout", tree, []*pb.ServiceFile{{Source: c.source, Target: c.target}}, spec.User{UID: 7})
		_, isJobsFault := errors.AsType[*jobfault.Failure](err)
		text, _ := os.ReadFile(filepath.Join(tree, c.copy))
		if (c.failure == "" && (err != nil || string(text) != "schema\n")) ||
			(c.failure != "" && (!isJobsFault || !strings.Contains(fmt.Sprint(err), c.failure))) {
			t.Errorf("%+v: %q, %v", c, text, err)
		}
	}
}

func TestServicesBypassTheProxy(t *testing.T) {
	for env, want := range map[string]string{
		"no_proxy=x":                          "no_proxy=x",
		"http_proxy=p":                        "http_proxy=p no_proxy=a,b NO_PROXY=a,b",
		"HTTPS_PROXY=p NO_PROXY=x":            "HTTPS_PROXY=p NO_PROXY=x,a,b no_proxy=x,a,b",
		"all_proxy=p no_proxy=* NO_PROXY=y,z": "all_proxy=p no_proxy=* NO_PROXY=y,z,a,b",
	} {
		if got := strings.Join(bypassProxy(strings.Fields(env), []string{"a", "b"}), " "); got != want {
			t.Errorf("%s becomes %s, want %s", env, got, want)
		}
	}
}
