//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// target is a system that weir is built for. Only Linux has the commands for nodes.
type target struct{ os, arch string }

var targets = []target{
	{"linux", "amd64"},
	{"linux", "arm"},
	{"linux", "arm64"},
	{"linux", "ppc64le"},
	{"linux", "riscv64"},
	{"linux", "s390x"},
	{"darwin", "amd64"},
	{"darwin", "arm64"},
	{"freebsd", "amd64"},
	{"openbsd", "amd64"},
	{"windows", "amd64"},
}

// selectTarget limits the release to one system, such as linux/amd64.
func (r *release) selectTarget(system string) error {
	goos, arch, _ := strings.Cut(system, "/")
	r.targets = []target{{goos, arch}}
	if !slices.Contains(targets, r.targets[0]) {
		return fmt.Errorf("there is no release for this system; use one of %v", targets)
	}
	return nil
}

func (t target) String() string { return t.os + "/" + t.arch }

// programPath is the path of the binary for a system, such as "linux" and "amd64".
func (r *release) programPath(goos, arch string) string {
	name := "weir"
	if goos == "windows" {
		name += ".exe"
	}
	return filepath.Join(r.bin, goos+"_"+arch, name)
}

// buildPrograms builds weir for every system. No setting of the machine changes the result.
func buildPrograms(ctx context.Context, r *release) error {
	flags := fmt.Sprintf("-s -w -X %[1]s/cli.Version=%[2]s -X %[1]s/cli.Commit=%[3]s -X %[1]s/cli.Date=%[4]s",
		modulePath, r.version, r.commit, r.date.Format(time.RFC3339))
	for _, t := range r.targets {
		cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", flags,
			"-o", r.programPath(t.os, t.arch), "./cli/weir")
		cmd.Dir = r.source
		cmd.Stderr = os.Stderr
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+t.os, "GOARCH="+t.arch, "GOFLAGS=-mod=readonly",
			"GOAMD64=v1", "GOARM=7", "GOARM64=v8.0", "GOPPC64=power8", "GORISCV64=rva20u64", "GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off")
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("build weir for %s/%s: %w", t.os, t.arch, err)
		}
	}
	return nil
}
