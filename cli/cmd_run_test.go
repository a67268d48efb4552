//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
)

// enterTree creates a working tree and changes into it. The tree has a directory sub, a symlink to
// .git and a symlink to the tree's parent.
func enterTree(t *testing.T) (top string) {
	t.Helper()
	t.Setenv(cmdenv.CapabilityEnv, "")
	t.Setenv(submit.PoolEnv, "p")
	t.Setenv("HOME", "/home/me")
	top = t.TempDir()
	for _, err := range []error{
		os.Mkdir(filepath.Join(top, ".git"), 0o755), os.Mkdir(filepath.Join(top, "sub"), 0o755),
		os.Symlink(".git", filepath.Join(top, "to-git")), os.Symlink("..", filepath.Join(top, "up")),
	} {
		testenv.Must(t, err)
	}
	t.Chdir(top)
	return top
}

// isValid is the error that shows that a command accepted its input: it then fails only because the
// test gives it no capability.
const isValid = "no capability"

func TestWrongFileFlags(t *testing.T) {
	enterTree(t)
	for args, says := range map[string]string{
		"submit --upload . --artifact x --download out --input 3 --cache ~/x -- true": isValid,
		"submit --require-artifacts -- true":                                          "--require-artifacts needs --artifact",
		"submit --download out -- true":                                               "--download needs --artifact",
		"submit --artifact x --download out --detach -- true":                         "no effect with --detach",
		"submit --artifact x --download= -- true":                                     "value is empty",
		"submit --artifact x --download /dev/null -- true":                            "not a directory",
		"submit --upload missing -- true":                                             "no such file",
		"submit --upload . --repo https://x/y --commit c -- true":                     "two sources",
		"submit --input last -- true":                                                 "is not a job id",
		"submit --artifact ../x -- true":                                              "cannot leave",
		"submit --cache /home/me/.npm -- true":                                        "write --cache '~/.npm'",
		"submit --image i --cache /home/me/.npm -- true":                              "warning: --cache",
		"submit --upload . --dockerfile Dockerfile --cache x":                         "type=cache",
		"run --dir .. -- true":                                                        "stays in the working tree",
		"run --dir up --artifact x -- true":                                           "is a link",
		"run --repo https://x/y -- true":                                              "unknown flag",
		"job download 1 out ../x":                                                     "cannot leave",
		"run --artifact a sub -- true":                                                "in quotes",
		"run --artifact a git log -- sub":                                             isValid,
		"run --cache $HOME/.npm -- true":                                              "without variables",
		"run --cache **/node_modules -- true":                                         "without variables",
		"submit --artifact x --download /proc -- true":                                "cannot download",
		"job wait 1 x": "is not a job id",
	} {
		if code, _, said := run(t, strings.Fields(args)...); code != cmdenv.ExitUsage || !strings.Contains(said, says) {
			t.Errorf("weir %s: exit code %d, said %q; want %q", args, code, said, says)
		}
	}
	t.Setenv(submit.PoolEnv, "")
	t.Chdir(".git")
	for args, says := range map[string]string{"submit -- true": "no pool", "cache clear": "no pool", "run -- true": "it is in .git"} {
		if code, _, said := run(t, strings.Fields(args)...); code != cmdenv.ExitUsage || !strings.Contains(said, says) {
			t.Errorf("weir %s: exit code %d, said %q; want %q", args, code, said, says)
		}
	}
}

func TestProjectFileStaysInItsTree(t *testing.T) {
	top := enterTree(t)
	t.Chdir("sub")
	file := filepath.Join(top, treesync.ProjectFile)
	for text, says := range map[string]string{
		"": isValid,
		"\ufeffpool: p\r\nimage: i\r\nnetwork: host\r\ntimeout: 1d\r\ncache: [/go]\r\nenv: {A: 1}\r\ndownload: new/out/\r\n": isValid,
		"image: i\nservice: [db=x]\nservice-env: ['db:A=1']":                                                                 isValid,
		"image: i\nservice: [db=x]\nservice-port: ['pg:1']":                                                                  `no service "pg"`,
		"image: i\nuser: node\nservice: [a=x, b=x]\nservice-after: ['a:b']\nservice-file: ['b:sql:/init']":                   isValid,
		"label: [os=linux]\nmemory: 2G\ncpu: 1.5\ninclude-git: false":                                                        isValid,
		"label: [linux]":        `label "linux": want NAME=VALUE`,
		"memory: much":          `key "memory"`,
		"include-git: perhaps":  `key "include-git"`,
		"image: i\nuser: 'a b'": "want USER or USER:GROUP",
		"service: [db=x]":       "--service has no effect with a command",
		"connect: other.cap":    `unknown key "connect"`,
		"http-proxy: http://x":  `unknown key "http-proxy"`,
		"secret: id:/etc/hosts": `unknown key "secret"`,
		"upload: /":             `unknown key "upload"`,
		"pool: a\npool: b":      "set twice",
		"env: [TOKEN]":          "cannot pass on your own variables",
		"env:\n  TOKEN:":        "cannot pass on your own variables",
		"artifact:\n- a\n- !b":  "in quotes",
		"artifact:\n- **/x":     "needs quotes",
		"artifact:\n\t- x":      "not tabs",
		"download: ../out":      "outside the working tree",
		"download: /tmp":        "not a relative path",
		"download: ~/out":       "not a relative path",
		"download: .git/hooks":  "in .git",
		"download: sub/.GIT":    "in .git",
		"download: to-git/new":  "is a link",
		"download: up":          "is a link",
	} {
		testenv.Must(t, os.WriteFile(file, []byte(text), 0o644))
		if code, _, said := run(t, "run", "--artifact", "x", "--", "true"); code != cmdenv.ExitUsage || !strings.Contains(said, says) {
			t.Errorf("%q: exit code %d, said %q; want %q", text, code, said, says)
		}
	}
	testenv.Must(t, os.WriteFile(".weir.yml", nil, 0o644))
	if _, _, said := run(t, "run", "--", "true"); !strings.Contains(said, "rename it") {
		t.Errorf("a file with the other suffix: %s", said)
	}
	testenv.Must(t, os.Symlink(file, treesync.ProjectFile))
	if _, _, said := run(t, "run", "--", "true"); !strings.Contains(said, "only if it is a file") {
		t.Errorf("a link in place of the file: %s", said)
	}
}

func TestArtifactNamesStayText(t *testing.T) {
	entries := []bundle.Entry{
		{Name: "a\x1b[2J\n\xff", Type: bundle.File, Mode: 0o755, Size: 3}, {Name: "é x", Type: bundle.Symlink, Mode: 0o777, Link: "\tb"},
	}
	var text, document strings.Builder
	testenv.Must(t, (ui.Text{W: &text}).Print(nil, func(table *ui.Table) { showArtifacts(table, entries) }))
	want := "MODE        SIZE  NAME\n" + `-rwxr-xr-x  3 B   "a\x1b[2J\n\xff"` + "\n" + `lrwxrwxrwx  -     é x -> "\tb"` + "\n"
	if text.String() != want {
		t.Errorf("got\n%swant\n%s", &text, want)
	}
	if err := (ui.JSON{W: &document}).Print(newArtifactList(7, entries), nil); err != nil || !strings.Contains(document.String(), `"mode": "0755"`) {
		t.Errorf("%v\n%s", err, &document)
	}
}

func TestRunHelpNamesEveryProjectKey(t *testing.T) {
	_, keys, _ := strings.Cut(newRun(&cmdenv.Env{}).Long, "which may set")
	keys, _, _ = strings.Cut(keys, "(")
	submit.ProjectKeys().VisitAll(func(key *pflag.Flag) {
		if !slices.Contains(strings.Fields(strings.ReplaceAll(keys, ",", "")), key.Name) {
			t.Errorf("the help lacks the key %s", key.Name)
		}
	})
}
