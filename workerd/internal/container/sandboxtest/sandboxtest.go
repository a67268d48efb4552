//go:build linux

package sandboxtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// Run runs the test suite on a sandbox, skipping the tests named in except.
func Run(t *testing.T, s container.Sandbox, except ...string) {
	for name, test := range map[string]func(*suite){
		"process":    testProcess,
		"outputs":    testOutputs,
		"confined":   testConfinement,
		"user":       testUser,
		"network":    testNetwork,
		"secrets":    testSecrets,
		"binds":      testBinds,
		"failures":   testFailures,
		"background": testBackgroundProcesses,
		"cancel":     testCancel,
		"limits":     testLimits,
		"big line":   testLongLine,
		"together":   testConcurrentRuns,
	} {
		if slices.Contains(except, name) {
			continue
		}
		t.Run(name, func(t *testing.T) { test(&suite{T: t, sandbox: s, root: enginetest.BusyboxTree(t)}) })
	}
}

type suite struct {
	*testing.T
	sandbox container.Sandbox
	root    string
}

func shellCommand(text string) container.Command {
	return container.Command{Argv: []string{"/bin/sh", "-c", text}, Env: []string{"PATH=/bin", "A=b c"}, Dir: "/src/dir"}
}

// run runs a command that must end without being stopped.
func (s *suite) run(c container.Command) (string, container.Exit) {
	s.Helper()
	var out bytes.Buffer
	exit, err := s.sandbox.Run(s.Context(), s.root, c, &out)
	if err != nil {
		s.Fatalf("%v, output %q", err, out.String())
	}
	return out.String(), exit
}

func (s *suite) wantOutput(c container.Command, want string) {
	s.Helper()
	if out, exit := s.run(c); out != want || exit.Code != 0 {
		s.Errorf("%s: exit code %d, output %q, want %q", c.Argv[2], exit.Code, out, want)
	}
}

// testProcess checks arguments, environment, directory, input, outputs and exit code.
func testProcess(s *suite) {
	c := shellCommand(`pwd; echo "$A,$0,$1"; cat; echo err >&2; hostname; echo out > file; exit 3`)
	c.Argv = append(c.Argv, "zero", "one two")
	out, exit := s.run(c)
	if want := "/src/dir\nb c,zero,one two\nerr\nbuilder\n"; out != want || exit != (container.Exit{Code: 3}) {
		s.Errorf("%+v, output %q, want %q", exit, out, want)
	}
	if text, err := os.ReadFile(filepath.Join(s.root, "src/dir/file")); err != nil || string(text) != "out\n" {
		s.Errorf("what it wrote: %q, %v", text, err)
	}
	s.wantOutput(shellCommand("env | sort | grep -v -e ^PWD= -e ^SHLVL= -e ^HOME="), "A=b c\nPATH=/bin\n")
}

// testOutputs checks that both outputs keep their order, and can be opened again.
func testOutputs(s *suite) {
	c := shellCommand("i=0; while [ $i -lt 500 ]; do echo $i; echo $i >&2; echo $i >/dev/stderr; i=$((i+1)); done")
	c.User = spec.User{UID: 1234, GID: 5678}
	var want strings.Builder
	for i := range 500 {
		fmt.Fprintf(&want, "%[1]d\n%[1]d\n%[1]d\n", i)
	}
	s.wantOutput(c, want.String())
}

// testConfinement checks that a command sees only its own processes and tree, and cannot change the
// machine.
func testConfinement(s *suite) {
	s.wantOutput(shellCommand("echo $PPID; set -- /proc/[0-9]*; [ $# -lt 5 ] && echo few"), "1\nfew\n")
	s.wantOutput(shellCommand("cut -d: -f3 /proc/self/cgroup | sort -u"), "/\n") // the command sees only its own cgroup
	s.wantOutput(shellCommand("ls / | grep -e lost+found -e boot -e usr; cat /etc/hosts | head -n 1"), "127.0.0.1 localhost builder\n")
	for _, forbidden := range []string{
		"mount -t tmpfs none /tmp", "echo 1 > /proc/sys/kernel/panic", "echo x > /dev/init", "echo x > /sys/kernel/profiling",
		"dd if=/proc/kcore bs=1 count=1 | grep -q .", "hostname other", "mkdir /sys/fs/cgroup/pids/x /sys/fs/cgroup/x/y",
	} {
		if out, exit := s.run(shellCommand(forbidden)); exit.Code == 0 {
			s.Errorf("%s worked: %s", forbidden, out)
		}
	}
	c := shellCommand("grep -e CapInh -e CapBnd /proc/self/status | tr -d '\t'")
	s.wantOutput(c, "CapInh:0000000000000000\nCapBnd:00000000a80425fb\n")
	c.Network = spec.HostNetwork // the host's network allows neither raw sockets nor low ports
	s.wantOutput(c, "CapInh:0000000000000000\nCapBnd:00000000a80401fb\n")
	s.wantOutput(shellCommand("grep core /proc/self/limits | tr -s ' '"), "Max core file size 1 1 bytes \n")
}

func testUser(s *suite) {
	c := shellCommand("id -u; id -g; touch /root-only 2>/dev/null || echo no; grep CapEff /proc/self/status | tr -d '\t'")
	c.User = spec.User{UID: 1234, GID: 5678}
	s.wantOutput(c, "1234\n5678\nno\nCapEff:0000000000000000\n")
	s.wantOutput(shellCommand("grep NoNewPrivs /proc/self/status | tr -d '\t'"), "NoNewPrivs:0\n") // sudo needs this
}

func testNetwork(s *suite) {
	const links = "ls /sys/class/net | tr '\n' ' '; ping -c 1 -w 1 127.0.0.1 >/dev/null 2>&1; ip link show lo | grep -c 'state UNKNOWN\\|,UP'"
	s.wantOutput(shellCommand(links), "lo 1\n")
	host, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		s.Fatal(err)
	}
	c := shellCommand("readlink /proc/self/ns/net")
	if out, _ := s.run(c); out == host+"\n" {
		s.Error("without a network it has the machine's")
	}
	c.Network = spec.HostNetwork
	s.wantOutput(c, host+"\n")
	c = shellCommand("cat /etc/resolv.conf")
	c.Network = spec.HostNetwork
	if text, err := os.ReadFile("/etc/resolv.conf"); err == nil {
		s.wantOutput(c, string(text))
	}
	c.Argv[2] = "cat /etc/hosts; echo 192.0.2.1 added >> /etc/hosts"
	before, _ := os.ReadFile("/etc/hosts")
	for range 2 {
		if out, exit := s.run(c); exit.Code != 0 || !strings.HasPrefix(out, string(before)) ||
			!strings.Contains(out, " builder\n") || strings.Contains(out, "1 added") {
			s.Errorf("/etc/hosts on the machine's network: %+v\n%s", exit, out)
		}
	}
}

func testSecrets(s *suite) {
	c := shellCommand("cat /run/secrets/a /b; (echo x > /b) 2>/dev/null || echo kept; ls -ln /b | cut -c 1-10")
	c.User = spec.User{UID: 7, GID: 8}
	c.Secrets = []container.Secret{{Target: "/run/secrets/a", Value: []byte("1\n")}, {Target: "/b", Value: []byte("2\n")}}
	out, exit := s.run(c)
	if !strings.HasPrefix(out, "1\n2\n") || !strings.Contains(out, "kept\n-r--------\n") || exit.Code != 0 {
		s.Errorf("%+v, %q", exit, out)
	}
	for _, path := range []string{"run/secrets/a", "b"} {
		if text, err := os.ReadFile(filepath.Join(s.root, path)); err != nil || len(text) != 0 {
			s.Errorf("the tree has %q in %s, %v", text, path, err)
		}
	}
}

func testBinds(s *suite) {
	dir := s.TempDir()
	c := shellCommand("echo 1 > /var/cache/x/f; cp /bin/busybox /var/cache/x/sh; chmod u+s /var/cache/x/sh; " +
		"grep ' /var/cache/x ' /proc/mounts | grep nosuid | grep -c nodev")
	c.Binds = []container.Bind{{Source: dir, Target: "/var/cache/x"}}
	s.wantOutput(c, "1\n")
	if text, err := os.ReadFile(filepath.Join(dir, "f")); err != nil || string(text) != "1\n" {
		s.Errorf("%q, %v", text, err)
	}
}

// testFailures checks that mistakes in the spec give a Failure.
func testFailures(s *suite) {
	foreign := "\x7fELF\x02\x02\x01" + strings.Repeat("\x00", 9) + "\x00\x02\xff\xfe" + strings.Repeat("\x00", 100)
	for name, content := range map[string]string{
		"perl":    "#!/usr/bin/perl -w\n",
		"dos":     "#!/bin/sh\r\n",
		"foreign": foreign,
		"plain":   "echo $0 $1\n",
	} {
		if err := os.WriteFile(filepath.Join(s.root, "bin", name), []byte(content), 0o755); err != nil {
			s.Fatal(err)
		}
	}
	for program, want := range map[string]struct {
		says string
		code int
	}{
		"/bin/nosuch": {"/bin/nosuch does not exist in the image", 127},
		"./nosuch":    {"./nosuch does not exist in /tmp", 127},
		"nosuch":      {`the image has no "nosuch" in its PATH (/sbin:/bin)`, 127},
		"perl":        {`/bin/perl needs the interpreter "/usr/bin/perl"`, 127},
		"dos":         {`needs the interpreter "/bin/sh\r"`, 127},
		"/etc/passwd": {"/etc/passwd is not executable", 126},
		"foreign":     {"/bin/foreign is not a program for this machine (exec format error), but for the processor", 126},
	} {
		var out bytes.Buffer
		_, err := s.sandbox.Run(s.Context(), s.root, container.Command{
			Argv: []string{program},
			Dir:  "/tmp",
			Env:  []string{"PATH=/sbin:/bin"},
		}, &out)
		f, ok := errors.AsType[*jobfault.Failure](err)
		isStartFailure := ok && f.NotStarted
		if !isStartFailure || !strings.Contains(f.Text, want.says) || f.ExitCode != want.code {
			s.Errorf("%s: %v, output %q", program, err, out.String())
		}
	}
	s.wantOutput(container.Command{Argv: []string{"plain", "a", "b"}, Dir: "/", Env: []string{"PATH=/bin"}}, "/bin/plain a\n")
	if _, exit := s.run(shellCommand("kill -SEGV $$; echo survived")); exit.Code != 128+11 {
		s.Errorf("killed by SIGSEGV: %+v", exit)
	}
	if _, exit := s.run(shellCommand("exit 127")); exit.Code != 127 {
		s.Errorf("a command's own code 127: %+v", exit)
	}
}

// testBackgroundProcesses checks that background processes end with their command.
func testBackgroundProcesses(s *suite) {
	marker := "sleep 1" + s.uniqueSleepTime()
	s.wantOutput(shellCommand("("+marker+" &) ; setsid "+marker+" & echo done"), "done\n")
	s.checkNotRunning(marker)
}

// uniqueSleepTime returns a duration that no other process on the machine sleeps for.
func (s *suite) uniqueSleepTime() string { return fmt.Sprintf("%09d", rand.IntN(1e9)) }

func (s *suite) checkNotRunning(what string) {
	s.Helper()
	if s.isRunning(what) {
		s.Errorf("%q still runs", what)
	}
}

func (s *suite) isRunning(what string) bool {
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		s.Fatal(err)
	}
	for _, file := range all {
		text, err := os.ReadFile(file)
		if err == nil && strings.Contains(strings.ReplaceAll(string(text), "\x00", " "), what) {
			return true
		}
	}
	return false
}

// writeNotifier reports that a command has printed something.
type writeNotifier struct{ first chan struct{} }

func (w *writeNotifier) Write(p []byte) (int, error) {
	syncs.Wake(w.first)
	return len(p), nil
}

func testCancel(s *suite) {
	stopped := errors.New("stopped")
	marker := "sleep 1" + s.uniqueSleepTime()
	ctx, stop := context.WithCancelCause(s.Context())
	out := &writeNotifier{make(chan struct{}, 1)}
	go func() {
		<-out.first
		stop(stopped)
	}()
	_, err := s.sandbox.Run(ctx, s.root, shellCommand("trap '' TERM INT; (setsid "+marker+" &); echo x; while :; do "+marker+"; done"), out)
	if !errors.Is(err, stopped) {
		s.Errorf("a stopped command: %v", err)
	}
	s.checkNotRunning(marker)
	if _, err := s.sandbox.Run(ctx, s.root, shellCommand("touch /ran"), out); !errors.Is(err, stopped) {
		s.Errorf("run after the end: %v", err)
	}
	if _, err := os.Stat(filepath.Join(s.root, "ran")); err == nil {
		s.Error("a command ran after its context had ended")
	}
	for delay := range 5 { // Also cancel while the container is still being created.
		ctx, stop := context.WithTimeout(s.Context(), time.Duration(delay*20)*time.Millisecond)
		if _, err := s.sandbox.Run(ctx, s.root, shellCommand(marker), &bytes.Buffer{}); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("stopped after %d ms: %v", delay*20, err)
		}
		stop()
	}
	s.checkNotRunning(marker)
}

// testLimits checks that a fork bomb and too much memory end a command, with a message.
func testLimits(s *suite) {
	c := shellCommand("i=0; while [ $i -lt 50 ]; do sleep 100 & i=$((i+1)); done; echo all")
	c.Limits = container.Limits{PIDs: 20}
	if out, exit := s.run(c); exit.Code == 0 || exit.OutOfMemory != 0 || !strings.Contains(out, "fork") {
		s.Errorf("50 processes of 20: %+v, %q", exit, out)
	}
	c = shellCommand("x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done")
	c.Limits = container.Limits{Memory: 32 << 20, CPUs: 1}
	if out, exit := s.run(c); exit.Code != 137 || exit.OutOfMemory != 32<<20 {
		s.Errorf("all memory: %+v, %q", exit, out)
	}
	c = shellCommand("false")
	c.Limits = container.Limits{Memory: 32 << 20}
	if out, exit := s.run(c); exit != (container.Exit{Code: 1}) {
		s.Errorf("enough memory: %+v, %q", exit, out)
	}
}

// counter counts bytes.
type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// testLongLine checks that lines may have any length.
func testLongLine(s *suite) {
	var n counter
	exit, err := s.sandbox.Run(s.Context(), s.root, shellCommand("dd if=/dev/zero bs=1048576 count=1024 2>/dev/null"), &n)
	if err != nil || exit.Code != 0 || n != 1<<30 {
		s.Errorf("%+v, %v, %d bytes", exit, err, n)
	}
}

func testConcurrentRuns(s *suite) {
	ended := make(chan string)
	for range 4 {
		go func() {
			var out bytes.Buffer
			if _, err := s.sandbox.Run(s.Context(), s.root, shellCommand("echo ok"), &out); err != nil {
				out.WriteString(err.Error())
			}
			ended <- out.String()
		}()
	}
	for range 4 {
		if out := <-ended; out != "ok\n" {
			s.Error(out)
		}
	}
}
