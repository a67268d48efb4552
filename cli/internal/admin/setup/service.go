package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// Service is a systemd service of the package.
type Service struct {
	Unit    string
	account string // the user account that the service needs
	home    string // that user's home directory
}

// The services of a node and of a worker.
var (
	NodeService   = Service{"weir-server", "weir", nodeDataDir}
	WorkerService = Service{"weir-worker", BuildAccount, "/nonexistent"}
)

// ErrNoService means that neither the package nor InstallProgram has installed a service.
var ErrNoService = errors.New("this machine has no service")

// OpenMachine returns this machine, if the service can be set up on it.
func (s Service) OpenMachine(ctx context.Context) (m Machine, err error) {
	const install = "install weir's .deb or .rpm package again"
	if os.Geteuid() != 0 {
		return m, fmt.Errorf("only root can write to %s and start %s: run the command with sudo", configDir, s.Unit)
	}
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return m, fmt.Errorf("systemd does not run on this machine, so weir cannot start %s: "+
			"see docs/operate/by-hand.md, or examples/compose for containers", s.Unit)
	}
	switch isInstalled, err := s.CheckUnit(ctx); {
	case err != nil:
		return m, err
	case !isInstalled:
		return m, fmt.Errorf("%w %s: %s", ErrNoService, s.Unit, install)
	}
	account, err := user.Lookup(s.account)
	if err != nil {
		return m, fmt.Errorf("this machine has no user %s: %s", s.account, install)
	}
	uid, err1 := strconv.Atoi(account.Uid)
	gid, err2 := strconv.Atoi(account.Gid)
	return Machine{Root: "/", UID: uid, GID: gid}, errors.Join(err1, err2)
}

// CheckUnit reports whether the service's unit is installed. It returns an error if the unit is
// masked or broken.
func (s Service) CheckUnit(ctx context.Context) (isInstalled bool, err error) {
	state, err := s.readProperty(ctx, "LoadState")
	if err == nil && state != "loaded" && state != "not-found" {
		err = fmt.Errorf("service %s is %s: see `systemctl status %[1]s`", s.Unit, state)
	}
	return state == "loaded", err
}

// IsRunning reports whether the service has a process.
func (s Service) IsRunning(ctx context.Context) bool {
	pid, err := s.readProperty(ctx, "MainPID")
	return err == nil && pid != "0"
}

// ResolvePath returns a path through which this process sees dir as the running service does, with
// the service's own mounts. It returns dir itself if the service is not running.
func (s Service) ResolvePath(ctx context.Context, dir string) string {
	pid, _ := s.readProperty(ctx, "MainPID") // On an error the Stat below fails, and dir is returned.
	seen := "/proc/" + pid + "/root" + dir
	if _, err := os.Stat(seen); err != nil {
		return dir
	}
	return seen
}

// Start starts the service, now and at every boot.
func (s Service) Start(ctx context.Context) error {
	_, err := runTool(ctx, "systemctl", "enable", "--now", "--quiet", s.Unit)
	return err
}

// Stop stops the service. A worker first finishes its builds.
func (s Service) Stop(ctx context.Context) error {
	if err := s.CheckStopIsHarmless(ctx); err != nil {
		return fmt.Errorf("%s must restart, but %w", s.Unit, err)
	}
	_, err := runTool(ctx, "systemctl", "stop", s.Unit)
	return err
}

// CheckStopIsHarmless returns an error if stopping the service would shut the machine down. The
// drop-in for autoscaled machines in the manuals up to release 0.3.0 had that effect.
func (s Service) CheckStopIsHarmless(ctx context.Context) error {
	if action, _ := s.readProperty(ctx, "SuccessAction"); action != "" && action != "none" {
		return fmt.Errorf("stopping or restarting it ends this machine (SuccessAction=%s): "+
			"replace its drop-in with the one in docs/operate/autoscaling.md", action)
	}
	return nil
}

// Await waits until check succeeds, or the service has exited with status 0. If the service fails
// or the timeout passes, the error includes the last lines that the service has logged since began.
func (s Service) Await(ctx context.Context, began time.Time, timeout time.Duration, check func() error) error {
	for {
		err := check()
		switch {
		case !s.IsRunning(ctx) && ctx.Err() == nil:
			if status, _ := s.readProperty(ctx, "ExecMainStatus"); status == "0" {
				return nil
			}
			return fmt.Errorf("%s has stopped; fix the cause and run this command again. Its log says:\n%s", s.Unit, s.lastLines(ctx, began))
		case err == nil:
			return nil
		case time.Since(began) > timeout:
			return fmt.Errorf("%s runs and keeps trying, but is not ready after %v: %w\nIts log says:\n%s",
				s.Unit, timeout, err, s.lastLines(ctx, began))
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func (s Service) readProperty(ctx context.Context, name string) (string, error) {
	return runTool(ctx, "systemctl", "show", "--property", name, "--value", s.Unit)
}

func (s Service) lastLines(ctx context.Context, since time.Time) string {
	_, _ = runTool(ctx, "journalctl", "--sync") // Flush the journal first, or the last line may be missing.
	lines, err := runTool(ctx, "journalctl", "--quiet", "--no-pager", "--output", "cat",
		"--lines", "8", "--unit", s.Unit, "--since", fmt.Sprint("@", since.Unix()))
	if err != nil || lines == "" {
		lines = "(see `journalctl -u " + s.Unit + "`)"
	}
	return "  " + strings.ReplaceAll(hideAssignments(lines), "\n", "\n  ")
}

func runTool(ctx context.Context, name string, args ...string) (string, error) {
	var complaint bytes.Buffer
	c := exec.CommandContext(ctx, name, args...)
	c.Stderr = &complaint
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(complaint.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}
