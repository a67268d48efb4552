//go:build linux

package runc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/workerd/internal/container/userns"
)

// bootFile has the id of the boot in which the sandbox was last opened. Releases up to 0.4.0 wrote none.
const bootFile = "boot"

// removeLeftovers ends the containers of an earlier process, and removes their files.
func (s *Sandbox) removeLeftovers(ctx context.Context) error {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return err
	}
	lastBoot, err := os.ReadFile(s.pathTo(bootFile))
	hasRebooted := err == nil && !bytes.Equal(lastBoot, boot)
	err = errors.Join(s.removeRuncState(ctx, hasRebooted), s.removeGVisorState(ctx, hasRebooted), userns.RemoveLeftovers(), os.RemoveAll(s.pathTo("bundles")))
	if err != nil {
		return err
	}
	if !bytes.Equal(lastBoot, boot) && os.WriteFile(s.pathTo(bootFile), boot, 0o600) != nil {
		_ = os.Remove(s.pathTo(bootFile)) // a full disk must not prevent a start; without the file, the runtime is asked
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
		program = "runc" // the earlier process had another runtime
	}
	for _, e := range left {
		dir := filepath.Join(s.pathTo("state"), e.Name())
		if mayStillRun(filepath.Join(dir, "state.json"), hasRebooted) {
			if err := callRuntime(ctx, program, "--root", s.pathTo("state"), "delete", "--force", e.Name()); err != nil {
				return err
			}
		} else {
			_ = s.groups.Remove(filepath.Join("/", s.home, e.Name())) // a container that was only half made may have one
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return nil
}

// mayStillRun reports whether the runtime must be asked to delete the container of a state file. After a reboot,
// the process id in that file may be another program's, and a power cut may have emptied it.
func mayStillRun(stateFile string, hasRebooted bool) bool {
	text, _ := os.ReadFile(stateFile) // missing: the container was only half made
	return !hasRebooted && json.Valid(text)
}
