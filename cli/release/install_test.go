//go:build linux

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// user simulates somebody who has Go and the repository's URL, but no checkout.
type user struct {
	t   *testing.T
	dir string
	env []string

	commit string // the commit that was tagged
}

// newUser clones the checkout and tags its commit as v1.0.0. Git is redirected to that clone for
// the module's URL. Other modules come from this machine's module cache.
func newUser(t *testing.T) *user {
	t.Helper()
	root, err := runGit(t.Context(), ".", "rev-parse", "--show-toplevel")
	if err != nil {
		testenv.Missing(t, "the git history of the source")
	}
	u := &user{t: t, dir: t.TempDir()}
	clone := filepath.Join(u.dir, "weir.git")
	u.env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_COUNT=2",
		"GIT_CONFIG_KEY_0=url.file://"+clone+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+modulePath,
		"GIT_CONFIG_KEY_1=safe.directory", "GIT_CONFIG_VALUE_1=*")
	checkout := filepath.Join(u.dir, "checkout")
	u.run(u.dir, "git", "clone", "--quiet", "--no-local", "--no-tags", "file://"+root, checkout)
	t.Chdir(checkout)
	for _, who := range []string{"AUTHOR", "COMMITTER"} {
		t.Setenv("GIT_"+who+"_NAME", "a")
		t.Setenv("GIT_"+who+"_EMAIL", "a@example.org")
	}
	r := release{version: "1.0.0", trial: true}
	testenv.Must(t, r.commitAndTag(t.Context()))
	u.commit = r.commit
	u.run(u.dir, "git", "clone", "--quiet", "--bare", "--no-local", "file://"+checkout, clone)
	cache := u.run(u.dir, "go", "env", "GOMODCACHE")
	u.env = append(u.env, "GOPROXY=file://"+cache+"/cache/download,"+u.run(u.dir, "go", "env", "GOPROXY"),
		"GONOPROXY="+modulePath, "GONOSUMDB="+modulePath, "GOMODCACHE="+filepath.Join(u.dir, "modules"), "GOBIN="+filepath.Join(u.dir, "bin"),
		// with -trimpath, the next run can reuse what this run compiled
		"GOFLAGS=-modcacherw -trimpath -mod=mod", "GOWORK=off")
	return u
}

func (u *user) run(dir string, argv ...string) string {
	u.t.Helper()
	cmd := exec.CommandContext(u.t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = dir, u.env
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		u.t.Fatalf("%s: %v\n%s", strings.Join(argv, " "), err, said.String())
	}
	return strings.TrimSpace(string(out))
}

// planGoCommand runs a go command with -n and returns what it would do. That still makes go resolve
// every package that it needs.
func (u *user) planGoCommand(dir, command, what string) string {
	u.t.Helper()
	cmd := exec.CommandContext(u.t.Context(), "go", command, "-n", what)
	cmd.Dir, cmd.Env = dir, u.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		u.t.Fatalf("go %s %s: %v\n%s", command, what, err, out)
	}
	return string(out)
}

// The README's go install command works from any git URL, and so does using the Go client in another
// module: go resolves every package that it would compile. make test-release also installs and runs the
// program.
func TestInstalledFromAGitURL(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	u := newUser(t)
	said := u.planGoCommand(u.dir, "install", modulePath+"/cli/weir@v1.0.0")
	if want := "mod\\t" + modulePath + "\\tv1.0.0\\t"; !strings.Contains(said, want) {
		t.Errorf("the program would not be told its version: no %q in\n%.2000s", want, said)
	}
	file := filepath.Join(u.dir, "modules", modulePath+"@v1.0.0", tagFile)
	if text, err := os.ReadFile(file); err != nil || !strings.HasPrefix(string(text), "v1.0.0 "+u.commit+" 20") {
		t.Errorf("nor its commit and date: %q, %v", text, err)
	}
	other := filepath.Join(u.dir, "other")
	for name, text := range map[string]string{
		"go.mod": "module example.org/other\n\ngo 1.27.0\n\nrequire " + modulePath + " v1.0.0\n",
		"main.go": `package main

import (
	_ "` + modulePath + `/proto/capability"
	_ "` + modulePath + `/proto/client"
)

func main() {}
`,
	} {
		testenv.Must(t, os.MkdirAll(other, 0o755))
		testenv.Must(t, os.WriteFile(filepath.Join(other, name), []byte(text), 0o644))
	}
	u.planGoCommand(other, "build", ".")
	t.Run("install and run", func(t *testing.T) {
		testenv.ReleaseOnly(t)
		own := *u
		own.t = t
		own.installAndRunDev()
	})
}

// installAndRunDev installs weir, and runs weir dev with neither a checkout nor Go.
func (u *user) installAndRunDev() {
	u.t.Helper()
	u.run(u.dir, "go", "install", modulePath+"/cli/weir@v1.0.0")
	weir := filepath.Join(u.dir, "bin", "weir")
	if said := u.run(u.dir, weir, "--version"); !strings.HasPrefix(said, "weir 1.0.0 (commit "+u.commit[:12]+", date 20") {
		u.t.Errorf("weir --version says %q", said)
	}
	programs := filepath.Join(u.dir, "programs")
	if err := errors.Join(os.Chmod(filepath.Dir(u.dir), 0o755), os.Mkdir(programs, 0o755)); err != nil { // builds run as nobody
		u.t.Fatal(err)
	}
	for _, name := range []string{"sh", "git", "sha256sum", "sleep", "true"} {
		testenv.Must(u.t, os.Symlink(testenv.Need(u.t, name, name), filepath.Join(programs, name)))
	}
	alone := *u
	alone.env = append(slices.Clip(u.env), "PATH="+programs)
	if said := alone.run(u.dir, weir, "dev"); !strings.Contains(said, "  lexer.c\n") || !strings.HasSuffix(said, "Job succeeded") {
		u.t.Errorf("weir dev says:\n%s", said)
	}
}
