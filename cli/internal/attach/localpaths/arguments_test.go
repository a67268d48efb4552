//go:build unix

package localpaths

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestTranslatedArgumentsAreAbsolutePaths(t *testing.T) {
	home := t.TempDir()
	testenv.Must(t, errors.Join(os.MkdirAll(home+"/app/sub", 0o755), os.Symlink("app", home+"/link")))
	const checkout = "/a worker's $HOME/*"
	t.Setenv("WEIR_CHECKOUT", checkout)
	for argument, want := range map[string]string{ // @ stands for the checkout
		"~/app": "@", "~/app/": "@/", "~/link/sub/new/": "@/sub/new/", "~/app/sub/...": "@/sub/...", "~/app/sub/../d/.": "@/sub/../d/.",
		"--file=~/app/a b": "--file=@/a b", "-I~/app/x": "-I@/x", "-isystem~/app": "-isystem@", "PREFIX=~/app/'$x*\n": "PREFIX=@/'$x*\n",
		"~/app2/x": "", "~/app/../x": "", "~": "", "cat ~/app/x": "", "sub/x": "", "": "", `"$(false)" *`: "",
	} {
		argument = strings.ReplaceAll(argument, "~", home)
		if want == "" {
			want = argument
		}
		argv := []string{"printf", "<%s>", argument}
		inContainer := TranslateForContainer(argv, home+"/app")[2]
		if inContainer != strings.ReplaceAll(want, "@", "/workspace") {
			t.Errorf("%q in a container: got %q, want %q", argument, inContainer, want)
		}
		argv = TranslateForHost(argv, home+"/app")
		onHost, err := exec.Command(argv[0], argv[1:]...).Output()
		if err != nil || string(onHost) != "<"+strings.ReplaceAll(want, "@", checkout)+">" {
			t.Errorf("%q on a host: got %q and %v, want %q", argument, onHost, err, want)
		}
	}
}
