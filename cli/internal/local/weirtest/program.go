//go:build linux

package weirtest

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

var givenProgram = flag.String("weir", "", "absolute `path` of the program to test (default: this checkout's)")

// Arch is the architecture that programs are built for; "" means this machine's.
var Arch = flag.String("arch", "", "build weir for this `processor`, which the kernel must run through an emulator")

// BuildOptions say how a program differs from this checkout's weir.
type BuildOptions struct {
	Package string // the package to build; "" means weir
	Flags   []string
	Env     []string
}

// Build builds a program without debugging information, and puts it in a file.
func Build(file string, o BuildOptions) error {
	// Use go run, because unlike go build it keeps the linked program in the build cache, where the
	// next package's tests find it. With -exec it does not start the program, but passes its path
	// to install(1).
	pkg := cmp.Or(o.Package, "github.com/weirbuild/weir/cli/weir")
	cmd := exec.Command("go", slices.Concat([]string{"run", "-exec", "install -D"}, o.Flags, []string{pkg, file})...)
	cmd.Env = append(os.Environ(), o.Env...)
	if *Arch != "" {
		cmd.Env = append(cmd.Env, "GOARCH="+*Arch)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return statSources(pkg)
}

// statSources makes the test's cached result depend on the sources of a program. go test notices
// the files that the test itself looks at, but not the files that its child processes read.
func statSources(pkg string) error {
	const format = `{{if and .Module .Module.Main}}
{{range .GoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}
{{end}}{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", format, pkg).Output()
	if err != nil {
		return fmt.Errorf("list the sources of %s: %w", pkg, err)
	}
	for file := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == '\n' }) {
		if _, err := os.Stat(file); err != nil {
			return err
		}
	}
	return nil
}

// programDir holds the binary under test. It exists while Main runs.
var programDir string

// Main runs the tests of a package that uses Program, and returns the exit code. Call it from TestMain.
func Main(m *testing.M) int {
	testenv.LeaveCI()
	dir, remove, err := local.MakeDir("weir-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer func() { _ = remove() }() // if this fails, the next run removes the directory
	programDir = dir
	return m.Run()
}

var installProgram = sync.OnceValue(func() error {
	file := filepath.Join(programDir, "weir")
	if *givenProgram != "" {
		return CopyProgram(*givenProgram, file)
	}
	return Build(file, BuildOptions{})
})

// Program returns the weir to test, at a path where every user may run it. The first call builds it.
func Program(t testing.TB) string {
	t.Helper()
	if programDir == "" {
		t.Fatal("TestMain must call weirtest.Main")
	}
	testenv.Must(t, installProgram())
	return filepath.Join(programDir, "weir")
}

// HasNewFeatureLevel is true if this checkout has a feature level that the last release lacks. A node
// can go back to that release until the cluster uses such a level.
const HasNewFeatureLevel = fsm.FeatureLevel > fsm.BaseLevel

// ReleasedProgram returns a copy of the last release that every user may run.
func ReleasedProgram(t testing.TB) string {
	t.Helper()
	found := Run(t, exec.Command("../../../.ci/released", "--find"))
	if found.Code != 0 {
		testenv.Missing(t, "this test needs the last release: "+found.Err)
	}
	file := filepath.Join(PublicDir(t), "weir-released")
	testenv.Must(t, CopyProgram(strings.TrimSpace(found.Out), file))
	return file
}

// CopyProgram copies an executable by running install(1). If this process wrote the copy itself,
// children that other tests fork meanwhile would inherit the open file, and the copy could not run
// until they closed it (ETXTBSY).
func CopyProgram(from, to string) error {
	if out, err := exec.Command("install", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", from, err, out)
	}
	return nil
}

// PublicDir returns a temporary directory that other users may enter, such as the user who runs
// jobs.
func PublicDir(t testing.TB) string {
	t.Helper()
	dir, remove, err := local.MakeDir("weir-test-")
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, remove()) })
	return dir
}
