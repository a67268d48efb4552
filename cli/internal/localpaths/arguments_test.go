//go:build unix

package localpaths

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestMakeRelative(t *testing.T) {
	home := t.TempDir()
	testenv.Must(t, errors.Join(os.MkdirAll(home+"/app/sub", 0o755), os.Symlink("app", home+"/link")))
	for argument, want := range map[string]string{
		"~/app": "..", "~/app/sub": ".", "~/app/sub/-x": "./-x", "~/link/sub/new/": "./new/", "~/app/sub/...": "./...", "~/app/sub/d/.": "./d/.",
		"--file=~/app/a b": "--file=../a b", "-I~/app/sub/x": "-I./x",
		"~/app2/x": "", "~/app/../x": "", "~": "", "cat ~/app/x": "", "A=~/app": "", "sub/x": "", "": "",
	} {
		argument = strings.ReplaceAll(argument, "~", home)
		if want == "" {
			want = argument
		}
		if got := MakeRelative(argument, home+"/app", "sub"); got != want {
			t.Errorf("%s: got %s, want %s", argument, got, want)
		}
	}
}
