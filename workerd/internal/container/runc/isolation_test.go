//go:build linux

package runc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/sandboxtest"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func openIsolated(t *testing.T) *Sandbox {
	t.Helper()
	enginetest.NeedUserNamespaces(t)
	return open(t, Config{Dir: t.TempDir(), FastSync: true, Protections: Protections{UserNamespace: true, Seccomp: true}})
}

func shellCommand(script string) container.Command {
	return container.Command{Argv: []string{"/bin/sh", "-c", script}, Env: []string{"PATH=/bin"}, Dir: "/"}
}

func TestIsolatedSandbox(t *testing.T) { sandboxtest.Run(t, openIsolated(t), "big line") }

// startContainer starts a container that runs until the test ends, and returns the machine's user id of its root.
func startContainer(t *testing.T, s *Sandbox) uint32 {
	t.Helper()
	k := s.newContainer(enginetest.BusyboxTree(t), shellCommand("id -u; sleep 1000"))
	ctx, stop := context.WithCancel(t.Context())
	out, in := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err := k.runAndRemove(ctx, in)
		_ = in.CloseWithError(err)
	}()
	t.Cleanup(func() {
		stop()
		_ = out.Close()
		testenv.Receive(t, ended)
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "0\n" {
		t.Fatalf("its user is %q, %v", line, err)
	}
	pids, err := s.groups.Processes(k.group)
	testenv.Must(t, err)
	for _, pid := range pids {
		if info, err := os.Stat("/proc/" + strconv.Itoa(pid)); err == nil {
			return info.Sys().(*syscall.Stat_t).Uid
		}
	}
	t.Fatalf("none of its processes %v runs", pids)
	return 0
}

func TestIsolatedRootIsNotTheMachinesRoot(t *testing.T) {
	s := openIsolated(t)
	if uid := startContainer(t, s); uid < userns.FirstID {
		t.Errorf("the container's root is the machine's user %d", uid)
	}
	var out strings.Builder
	if _, err := s.Run(t.Context(), enginetest.BusyboxTree(t), shellCommand("stat -c %u /bin/busybox /proc/version"),
		&out); err != nil || out.String() != "0\n65534\n" {
		t.Errorf("the owners of its own file and of the machine's: %q, %v", &out, err)
	}
}

func TestIsolatedContainersHaveDifferentIDs(t *testing.T) {
	// Two sandboxes are like two workers on one machine.
	first, second := startContainer(t, openIsolated(t)), startContainer(t, openIsolated(t))
	if max(first, second)-min(first, second) < userns.Size {
		t.Errorf("their ranges begin at %d and %d", first, second)
	}
}

func TestIsolatedContainerRefusesHighIDs(t *testing.T) {
	c := shellCommand("true")
	c.User = spec.User{UID: 70000}
	_, err := openIsolated(t).Run(t.Context(), enginetest.BusyboxTree(t), c, io.Discard)
	if f, ok := errors.AsType[*jobfault.Failure](err); !ok || !strings.Contains(f.Text, "ids up to 65535") {
		t.Errorf("%v", err)
	}
}

// A container sees the network that it joins, but cannot change it. Its /sys shows that network
// too, in which lo is down (flags 0x8).
func TestIsolatedContainerJoinsNetwork(t *testing.T) {
	s := openIsolated(t)
	root := enginetest.BusyboxTree(t)
	owner := exec.Command(filepath.Join(root, "bin/sleep"), "1000")
	owner.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	testenv.Must(t, owner.Start())
	defer func() { _, _ = owner.Process.Kill(), owner.Wait() }()
	path := fmt.Sprintf("/proc/%d/ns/net", owner.Process.Pid)
	name, err := os.Readlink(path)
	testenv.Must(t, err)
	c := shellCommand("readlink /proc/self/ns/net; cat /sys/class/net/lo/flags; tail -n 1 /etc/hosts; " +
		"cat /etc/resolv.conf; ip link set lo up 2>/dev/null || echo refused")
	c.Join = &container.JoinedNetwork{Path: path, Hosts: "127.0.0.1 db\n", Resolver: "nameserver 127.0.0.1\n"}
	var out strings.Builder
	if _, err := s.Run(t.Context(), root, c, &out); err != nil || out.String() != name+"\n0x8\n127.0.0.1 db\nnameserver 127.0.0.1\nrefused\n" {
		t.Errorf("%q, %v", &out, err)
	}
}

// A worker in a container, or under a hardened unit, has mounts over parts of /proc and /sys.
func TestIsolatedContainerStartsWhereProcAndSysAreCovered(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 1<<20, func(t *testing.T, cover string) {
		// Disk is used only because it gives the test its own mount namespace.
		for _, dir := range []string{"/proc/tty", "/sys/class"} {
			testenv.Must(t, syscall.Mount(cover, dir, "", syscall.MS_BIND, ""))
		}
		var out strings.Builder
		exit, err := openIsolated(t).Run(t.Context(), enginetest.BusyboxTree(t), shellCommand("ls -d /proc/1 /sys/class/net/lo"), &out)
		if err != nil || exit.Code != 0 || out.String() != "/proc/1\n/sys/class/net/lo\n" {
			t.Errorf("%+v, %v, %q", exit, err, &out)
		}
	})
}

func TestRuntimeMayHaveRelativePath(t *testing.T) {
	root, dir := enginetest.BusyboxTree(t), t.TempDir()
	testenv.Must(t, os.Symlink(testenv.Need(t, "runc", "runc"), filepath.Join(dir, "our-runc")))
	t.Chdir(dir)
	if exit, err := open(t, Config{Dir: t.TempDir(), Program: "./our-runc"}).Run(t.Context(),
		root, shellCommand("exit 3"), io.Discard); err != nil || exit.Code != 3 {
		t.Errorf("%+v, %v", exit, err)
	}
}
