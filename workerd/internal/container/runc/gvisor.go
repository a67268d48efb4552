//go:build linux

package runc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/runc/pidone"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
	"github.com/weirbuild/weir/workerd/supervise"
)

// IsGVisor reports whether a runtime's name or path is that of gVisor's.
func IsGVisor(program string) bool { return strings.HasPrefix(filepath.Base(program), "runsc") }

// ErrNoTerminals says why containers have no terminals in gVisor.
var ErrNoTerminals = errors.New("containers have no terminals with --runtime runsc")

// gvisorState is the directory for the state of gVisor's containers. It is separate from runc's,
// because runc cannot read gVisor's state.
const gvisorState = "gvisor"

// gvisorStateInMemory replaces gvisorState for a container with secret variables. Unlike runc, gVisor
// stores a container's variables in its state.
const gvisorStateInMemory = "secrets/gvisor"

// findGVisorFlags returns the flags that every container needs with this version of gVisor.
func findGVisorFlags(ctx context.Context, program string) ([]string, error) {
	var known bytes.Buffer
	c := exec.Command(program, "flags")
	c.Env = runcEnv
	c.Stdout = &known
	c.Stderr = &known
	if err := outage.RunWithin(ctx, outage.AnswerTimeout, c); err != nil {
		return nil, fmt.Errorf("%s flags: %w: %s", program, err, bytes.TrimSpace(known.Bytes()))
	}
	var flags []string
	// Without --overlay2=none, what a step writes never reaches its tree.
	for _, flag := range []string{"-overlay2=none", "-allow-suid=true"} {
		if name, _, _ := strings.Cut(flag, "="); slices.Contains(strings.Fields(known.String()), name) {
			flags = append(flags, "-"+flag)
		}
	}
	return flags, nil
}

// runInGVisor is startAndWait for gVisor. Processes in gVisor are not processes of the host, so
// runsc itself waits for the command.
func (inst *instance) runInGVisor(ctx context.Context, out io.Writer) (supervise.Exit, error) {
	// Create the cgroup ourselves. If runsc created it, runsc would also remove it, and we would
	// lose its count of kills.
	if err := inst.groups.Limit(inst.group, inst.Limits); err != nil {
		return supervise.Exit{}, err
	}
	network := "--network=host" // "host" means the network namespace that the container's configuration names.
	if inst.makesNetwork() {
		network = "--network=none"
	}
	status, err := inst.superviseRunc(ctx, out, supervise.Command{},
		slices.Concat(inst.gvisorFlags, []string{network, "--log", inst.logFile(), "--log-format", "json", "run", "--bundle", inst.bundle})...)
	// In gVisor, process 1 cannot report a failed exec, so check whether the program exists.
	isReadable := func(file string) bool { return inst.readHead(file) != nil }
	if err == nil && status.Code == 127 && !slices.ContainsFunc(inst.programPaths(), isReadable) {
		err = &execError{errno: syscall.ENOENT}
	}
	return status, err
}

// listInGVisor is listProcesses for gVisor, which reports only the names of programs, without
// arguments.
func (inst *instance) listInGVisor() []proclist.Process {
	var table bytes.Buffer
	c := exec.Command(inst.cfg.Program, inst.runcArguments("ps", inst.id)...)
	c.Env = runcEnv
	c.Stdout = &table
	_ = outage.RunWithin(context.Background(), outage.AnswerTimeout, c) // on failure, the list is empty
	var entries []proclist.Entry
	for line := range strings.Lines(table.String()) {
		var e proclist.Entry
		if _, err := fmt.Sscan(line, new(int), &e.ID, &e.Parent); err == nil && (e.ID != 1 || !pidone.Available()) {
			// The columns are UID PID PPID ... CMD.
			fields := strings.Fields(line)
			e.PID = e.ID
			e.Name = fields[len(fields)-1]
			entries = append(entries, e)
		}
	}
	return proclist.ArrangeAsTree(entries)
}

// terminateInGVisor is terminateProcesses for gVisor. It waits only for the command, not for other
// processes.
func (inst *instance) terminateInGVisor(grace time.Duration, ended <-chan struct{}) {
	if inst.callRunc(context.Background(), "kill", "--all", inst.id, "TERM") != nil {
		return // not started yet, or already ended
	}
	select {
	case <-ended:
	case <-inst.Kill:
	case <-time.After(grace):
	}
}

// signalGroupInGVisor signals a process group. runsc can signal only one process or all of them, so
// this runs kill in the image's shell. If that fails, as in an image without a shell, only the
// group's leader gets the signal.
func (inst *instance) signalGroupInGVisor(leader int, signal syscall.Signal) {
	user := fmt.Sprintf("%d:%d", inst.User.UID, inst.User.GID)
	script := fmt.Sprintf("kill -0 %d && kill -%d -%[1]d", leader, int(signal))
	err := inst.callRunc(context.Background(), "exec", "--user", user, "--cwd", "/", inst.id, "/bin/sh", "-c", script)
	if err != nil || signal == syscall.SIGKILL {
		// SIGKILL is always sent directly too, since it must not depend on the job's shell.
		// the process may just have ended
		_ = inst.callRunc(context.Background(), "kill", "--pid", strconv.Itoa(leader), inst.id, strconv.Itoa(int(signal)))
	}
}

// removeGVisorState deletes gVisor's remaining containers and state files. They may be from an
// earlier worker process, even if this one uses runc.
func (s *Sandbox) removeGVisorState(ctx context.Context, hasRebooted bool) error {
	return errors.Join(s.removeGVisorStateIn(ctx, s.pathTo(gvisorState), hasRebooted),
		s.removeGVisorStateIn(ctx, s.pathTo(gvisorStateInMemory), hasRebooted))
}

func (s *Sandbox) removeGVisorStateIn(ctx context.Context, dir string, hasRebooted bool) error {
	program := "runsc"
	if s.gvisor {
		program = s.cfg.Program
	}
	left, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range left {
		if name, ok := strings.CutSuffix(e.Name(), ".state"); ok && mayStillRun(filepath.Join(dir, e.Name()), hasRebooted) {
			id, _, _ := strings.Cut(name, "_sandbox:")
			err = errors.Join(err, callRuntime(ctx, program, "--root", dir, "delete", "--force", id),
				s.groups.Remove(filepath.Join("/", s.home, id)))
		}
	}
	if err != nil {
		return err
	}
	_ = unix.Unmount(filepath.Join(dir, "null-netns"), unix.MNT_DETACH) // only newer versions of gVisor mount this
	return os.RemoveAll(dir)
}
