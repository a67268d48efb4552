//go:build linux

package linux

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/process/tinyelf"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// probePlatforms returns the platforms that containers can run as. gVisor runs only native programs.
func probePlatforms(ctx context.Context, c Config) (runnable []platform.Name, err error) {
	isRunnable := map[string]bool{runtime.GOARCH: true}
	isGVisor := runc.IsGVisor(c.Runtime)
	for _, text := range jobkind.ContainerPlatforms() {
		name := platform.Name(text)
		architecture := name.Architecture()
		if _, isKnown := isRunnable[architecture]; !isKnown && !isGVisor {
			var probeErr error
			isRunnable[architecture], probeErr = probeArchitecture(ctx, filepath.Join(c.Dir, "sandbox"), architecture)
			if probeErr != nil {
				err = fmt.Errorf("find out whether this machine runs %s: %w", name, probeErr)
			}
		}
		if isRunnable[architecture] && name.HasVariantHere() {
			runnable = append(runnable, name)
		}
	}
	return runnable, err
}

// probeArchitecture tries a program that only exits. It runs with dir as its root, so that an emulator
// counts only if the kernel would also find it from a container.
func probeArchitecture(ctx context.Context, dir, architecture string) (isRunnable bool, err error) {
	const name = "/platform-probe"
	program, ok := tinyelf.ExitProgram(architecture)
	if !ok {
		return false, nil
	}
	syscall.ForkLock.RLock() // A child that inherited the open file would keep it from being run.
	err = os.WriteFile(dir+name, program, 0o700)
	syscall.ForkLock.RUnlock()
	if err != nil {
		return false, err
	}
	command := &exec.Cmd{Path: name, Dir: "/", Env: []string{}, SysProcAttr: &syscall.SysProcAttr{Chroot: dir}}
	err = outage.RunWithin(ctx, outage.AnswerTimeout, command)
	isRunnable = err == nil
	if errors.Is(err, syscall.ENOEXEC) || errors.Is(err, syscall.ENOENT) {
		err = nil
	}
	return isRunnable, errors.Join(err, os.Remove(dir+name))
}

// CheckPlatform returns an error unless containers can run as a platform. "" is always fine.
func (e *Engine) CheckPlatform(wanted platform.Name) error {
	if wanted == "" || slices.Contains(e.Platforms, wanted) {
		return nil
	}
	if e.PlatformsErr != nil {
		return e.PlatformsErr
	}
	return misconfig.Errorf("--platform %s: this machine's CPU, "+
		"kernel or container runtime cannot run such programs: use one of %s", wanted, e.Platforms)
}
