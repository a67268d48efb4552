//go:build linux

package processtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// binary is the weir program, built once.
var binary string

// private is true if these processes have their own mount namespace.
var private = os.Getenv(privateEnv) != ""

const privateEnv = "WEIR_PROCESSTEST_PRIVATE"

func TestMain(m *testing.M) {
	flag.Parse()
	if !testenv.IsPackageShrunk() {
		hideMounts()
	}
	os.Exit(run(m))
}

// hideMounts starts the tests again, in a mount namespace of their own where this
// is possible: what they mount goes with them, however they end.
func hideMounts() {
	unshare, err := exec.LookPath("unshare")
	if private || err != nil || exec.Command(unshare, "--mount", "true").Run() != nil {
		return
	}
	argv := append([]string{unshare, "--mount"}, os.Args...)
	err = syscall.Exec(unshare, argv, append(os.Environ(), privateEnv+"=1"))
	fmt.Fprintln(os.Stderr, "unshare the mounts:", err)
	os.Exit(1)
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "weir-processtest-")
	if err == nil {
		defer os.RemoveAll(dir)
		err = os.Chmod(dir, 0o755) // builds run as another user when this is root
	}
	if err == nil {
		binary = filepath.Join(dir, "weir")
		err = buildProgram(binary, "github.com/weirbuild/weir/cli/weir")
	}
	if err == nil {
		err = errors.Join(os.Unsetenv("WEIR_CAPABILITY"), os.Unsetenv(privateEnv))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "build weir:", err)
		return 1
	}
	defer printRepeats()
	return m.Run()
}

func buildProgram(file, pkg string) error {
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", file, pkg)
	build.Env, build.Stderr = append(os.Environ(), "GOARCH="+*emulatedArch), os.Stderr
	return build.Run()
}

var buildShiftedNode = sync.OnceValues(func() (string, error) {
	file := filepath.Join(filepath.Dir(binary), "shiftednode")
	return file, buildProgram(file, "./testdata/shiftednode")
})

// shiftedNodeProgram returns a program that takes the arguments of weir server, and --clock-shift.
func shiftedNodeProgram(t *testing.T) string {
	t.Helper()
	file, err := buildShiftedNode()
	testenv.Must(t, err)
	return file
}
