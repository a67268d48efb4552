//go:build linux

package processtest

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// private is true if these processes have their own mount namespace.
var private = os.Getenv(privateEnv) != ""

const privateEnv = "WEIR_PROCESSTEST_PRIVATE"

func TestMain(m *testing.M) {
	if !testenv.IsPackageShrunk() {
		hideMounts()
	}
	if err := errors.Join(os.Unsetenv("WEIR_CAPABILITY"), os.Unsetenv(privateEnv)); err != nil {
		log.Fatal(err)
	}
	code := weirtest.Main(m)
	printRepeats()
	os.Exit(code)
}

// hideMounts re-executes the tests in their own mount namespace, if possible. Their mounts then
// disappear however the tests exit.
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

// shiftedNodeProgram builds a variant of weir server whose clock can be set off with --clock-shift,
// and returns its path.
func shiftedNodeProgram(t *testing.T) string {
	t.Helper()
	file := filepath.Join(weirtest.PublicDir(t), "shiftednode")
	testenv.Must(t, weirtest.Build(file, weirtest.BuildOptions{Package: "./testdata/shiftednode"}))
	return file
}
