//go:build linux

package runc

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/bootid"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
)

// bootFile names the file with the id of the boot in which the sandbox was last opened. Releases up
// to 0.4.0 did not write it.
const bootFile = "boot"

// removeLeftovers ends the containers of an earlier process, and removes their files.
func (s *Sandbox) removeLeftovers(ctx context.Context) error {
	boot, err := bootid.AskSystem() // after a supposed reboot, containers that still run would be left alone
	if err != nil {
		return err
	}
	lastBoot, err := os.ReadFile(s.pathTo(bootFile))
	hasRebooted := err == nil && string(lastBoot) != boot
	err = errors.Join(s.removeRuncState(ctx, hasRebooted),
		s.removeGVisorState(ctx, hasRebooted), userns.RemoveLeftovers(), os.RemoveAll(s.pathTo("bundles")))
	if err != nil {
		return err
	}
	if string(lastBoot) != boot && os.WriteFile(s.pathTo(bootFile), []byte(boot), 0o600) != nil {
		// A full disk must not prevent a start. Without the file, the next start assumes no reboot
		// and asks the runtime to delete leftover containers.
		_ = os.Remove(s.pathTo(bootFile))
	}
	return os.Mkdir(s.pathTo("bundles"), 0o700)
}

func (s *Sandbox) removeRuncState(ctx context.Context, hasRebooted bool) error {
	left, err := os.ReadDir(s.pathTo("state"))
	if err != nil {
		return err
	}
	program := s.cfg.Program
	if s.gvisor {
		program = "runc" // this state is from an earlier worker process that used runc
	}
	for _, e := range left {
		dir := filepath.Join(s.pathTo("state"), e.Name())
		if mayStillRun(filepath.Join(dir, "state.json"), hasRebooted) {
			if err := callRuntime(ctx, program, "--root", s.pathTo("state"), "delete", "--force", e.Name()); err != nil {
				return err
			}
		} else {
			_ = s.groups.Remove(filepath.Join("/", s.home, e.Name())) // a half-created container may have a cgroup
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return nil
}

// mayStillRun reports whether the container of a state file may still be running, so that the
// runtime must delete it. It is false after a reboot, when the process id in the file may be
// another program's, and for an invalid file, as a power cut may leave.
func mayStillRun(stateFile string, hasRebooted bool) bool {
	text, _ := os.ReadFile(stateFile) // the file is missing if the container was only half created
	return !hasRebooted && json.Valid(text)
}
