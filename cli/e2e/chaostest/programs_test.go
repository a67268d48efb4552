//go:build linux

package chaostest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

// releasedName is the file name of the released binary, which is next to this build's.
const releasedName = "weir-released"

// buildPrograms puts the binaries that a run needs into a directory.
func buildPrograms(dir string) error {
	if hasMoreFaults() || *hasReleasedWorkers {
		if err := copyRelease(dir); err != nil {
			return err
		}
	}
	var overlay string
	var err error
	switch {
	case hasMoreFaults():
		overlay, err = writeClockOverlay(dir)
	case isSoak():
		overlay, err = writeWorkspaceOverlay(dir)
	case isAcrossSites():
		overlay, err = writeShortLogOverlay(dir)
	}
	if err != nil {
		return err
	}
	var flags []string
	if overlay != "" {
		flags = []string{"-overlay", overlay}
	}
	return weirtest.Build(filepath.Join(dir, "weir"), weirtest.BuildOptions{Flags: flags})
}

// writeOverlay returns a file for go build -overlay that replaces a text in one of weir's source files.
func writeOverlay(dir, file, text, replacement string) (string, error) {
	path, err := filepath.Abs("../../../" + file)
	if err != nil {
		return "", err
	}
	source, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	before, after, ok := strings.Cut(string(source), text)
	if !ok {
		return "", fmt.Errorf("%s has no %q: adapt the overlay", path, text)
	}
	changed := filepath.Join(dir, filepath.Base(file))
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {path: changed}})
	return dir + "/overlay.json", errors.Join(err,
		os.WriteFile(changed, []byte(before+replacement+after), 0o644),
		os.WriteFile(dir+"/overlay.json", overlay, 0o644))
}

func copyRelease(dir string) error {
	path, err := commandOutput("../../../.ci/released", "--find")
	if err != nil {
		return err
	}
	return weirtest.CopyProgram(path, filepath.Join(dir, releasedName))
}

func commandOutput(program string, args ...string) (string, error) {
	c := exec.Command(program, args...)
	c.Stderr = os.Stderr
	said, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", c, err)
	}
	return strings.TrimSpace(string(said)), nil
}

// clockEnv names a file that holds how many seconds a process's wall clock is ahead. Linux has one wall clock
// for all namespaces, so the suite builds weir with a patched time package that adds this offset.
const clockEnv = "CHAOSTEST_CLOCK"

const clockSource = `package time

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

var secondsAhead = func() *atomic.Int64 {
	path, ok := syscall.Getenv("` + clockEnv + `")
	if !ok {
		return new(atomic.Int64)
	}
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		panic(err)
	}
	page, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic(err)
	}
	return (*atomic.Int64)(unsafe.Pointer(&page[0]))
}()
`

// writeClockOverlay returns a file for go build -overlay.
func writeClockOverlay(dir string) (string, error) {
	pkg, err := commandOutput("go", "list", "-f", "{{.Dir}}", "time")
	if err != nil {
		return "", err
	}
	source, err := os.ReadFile(pkg + "/time.go")
	if err != nil {
		return "", err
	}
	const reading = ":= runtimeNow()"
	before, after, ok := strings.Cut(string(source), reading)
	if !ok {
		return "", fmt.Errorf("%s/time.go has no %q: adapt writeClockOverlay to this version of Go", pkg, reading)
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {pkg + "/time.go": dir + "/time.go", pkg + "/ahead.go": dir + "/ahead.go"}})
	return dir + "/overlay.json", errors.Join(err,
		os.WriteFile(dir+"/time.go", []byte(before+reading+"; sec += secondsAhead.Load()"+after), 0o644),
		os.WriteFile(dir+"/ahead.go", []byte(clockSource), 0o644),
		os.WriteFile(dir+"/overlay.json", overlay, 0o644))
}
