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

	"github.com/weirbuild/weir/workerd/internal/container/pidone"
	"github.com/weirbuild/weir/workerd/internal/outage"
	"github.com/weirbuild/weir/workerd/internal/proclist"
	"github.com/weirbuild/weir/workerd/supervise"
)

// IsGVisor reports whether a runtime's name or path is that of gVisor's.
func IsGVisor(program string) bool { return strings.HasPrefix(filepath.Base(program), "runsc") }

// ErrNoTerminals says why containers have no terminals in gVisor.
var ErrNoTerminals = errors.New("containers have no terminals with --runtime runsc")

// gvisorState is the directory in which gVisor keeps its containers. runc cannot read them.
const gvisorState = "gvisor"

// findGVisorFlags returns the flags that every container needs with this version of gVisor.
func findGVisorFlags(ctx context.Context, program string) ([]string, error) {
	var known bytes.Buffer
	c := exec.Command(program, "flags")
	c.Env, c.Stdout, c.Stderr = runcEnv, &known, &known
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

// runInGVisor is startAndWait for gVisor, whose processes are not the machine's: runsc itself waits for
// the command.
func (k *instance) runInGVisor(ctx context.Context, out io.Writer) (supervise.Exit, error) {
	// runsc removes a cgroup that it has made, with its count of kills.
	if err := k.groups.Limit(k.group, k.Limits); err != nil {
		return supervise.Exit{}, err
	}
	network := "--network=host" // the sockets of the namespace that the configuration names
	if k.makesNetwork() {
		network = "--network=none"
	}
	status, err := k.superviseRunc(ctx, out, supervise.Command{},
		slices.Concat(k.gvisorFlags, []string{network, "--log", k.logFile(), "--log-format", "json", "run", "--bundle", k.bundle})...)
	// Process 1 has no way to report here.
	if err == nil && status.Code == 127 && !slices.ContainsFunc(k.programPaths(), func(file string) bool { return k.readHead(file) != nil }) {
		err = &execError{errno: syscall.ENOENT}
	}
	return status, err
}

// listInGVisor is listProcesses for gVisor, which tells only the names of programs.
func (k *instance) listInGVisor() []proclist.Process {
	var table bytes.Buffer
	c := exec.Command(k.cfg.Program, k.runcArguments("ps", k.id)...)
	c.Env, c.Stdout = runcEnv, &table
	_ = outage.RunWithin(context.Background(), outage.AnswerTimeout, c) // then nothing is listed
	var entries []proclist.Entry
	for line := range strings.Lines(table.String()) {
		var e proclist.Entry
		if _, err := fmt.Sscan(line, new(int), &e.ID, &e.Parent); err == nil && (e.ID != 1 || !pidone.Available()) { // UID PID PPID ... CMD
			fields := strings.Fields(line)
			e.PID, e.Name = e.ID, fields[len(fields)-1]
			entries = append(entries, e)
		}
	}
	return proclist.ArrangeAsTree(entries)
}

// terminateInGVisor is terminateProcesses for gVisor. It waits for the command alone.
func (k *instance) terminateInGVisor(grace time.Duration, ended <-chan struct{}) {
	if k.callRunc(context.Background(), "kill", "--all", k.id, "TERM") != nil {
		return // not started yet, or already ended
	}
	select {
	case <-ended:
	case <-k.Kill:
	case <-time.After(grace):
	}
}

// signalGroupInGVisor signals a process group. runsc signals only one process or all, so the image's shell does it.
// If that cannot reach the group's leader, as in an image without a shell, only the leader gets the signal.
func (k *instance) signalGroupInGVisor(leader int, signal syscall.Signal) {
	user := fmt.Sprintf("%d:%d", k.User.UID, k.User.GID)
	script := fmt.Sprintf("kill -0 %d && kill -%d -%[1]d", leader, int(signal))
	err := k.callRunc(context.Background(), "exec", "--user", user, "--cwd", "/", k.id, "/bin/sh", "-c", script)
	if err != nil || signal == syscall.SIGKILL { // which must not depend on the job's files
		_ = k.callRunc(context.Background(), "kill", "--pid", strconv.Itoa(leader), k.id, strconv.Itoa(int(signal))) // it may just have ended
	}
}

// removeGVisorState ends the containers that gVisor still has, and removes its files. They may be from an
// earlier process with another runtime.
func (s *Sandbox) removeGVisorState(ctx context.Context, hasRebooted bool) error {
	dir, program := s.pathTo(gvisorState), "runsc"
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
			err = errors.Join(err, callRuntime(ctx, program, "--root", dir, "delete", "--force", id), s.groups.Remove(filepath.Join("/", s.home, id)))
		}
	}
	if err != nil {
		return err
	}
	_ = unix.Unmount(filepath.Join(dir, "null-netns"), unix.MNT_DETACH) // only newer versions mount it
	return os.RemoveAll(dir)
}
