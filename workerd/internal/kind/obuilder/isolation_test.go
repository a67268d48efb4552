//go:build linux

package obuilder_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// isolated are the protections of weir worker --isolate.
var isolated = runc.Protections{UserNamespace: true, Seccomp: true}

// withEngine opens an engine, calls use, and closes it.
func withEngine(t *testing.T, c linux.Config, use func(*linux.Engine)) {
	t.Helper()
	testenv.Need(t, "runc", "runc")
	c.FastSync = true
	e, err := linux.Open(t.Context(), c)
	testenv.Must(t, err)
	defer func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
		if mounts, err := os.ReadFile("/proc/self/mountinfo"); err != nil || strings.Contains(string(mounts), c.Dir) {
			t.Errorf("mounts are left: %v", err)
		}
	}()
	use(e)
}

// buildSteps builds steps on an image, and returns the log.
func buildSteps(t *testing.T, e *linux.Engine, image, steps string) string {
	t.Helper()
	s, err := spec.Parse(fmt.Sprintf("((from %s) (shell /bin/sh -ec) (env PATH /usr/bin:/bin) %s)", image, steps))
	testenv.Must(t, err)
	var out strings.Builder
	if _, err := (obuilder.Builder{Engine: e.Engine}).Build(t.Context(), obuilder.Request{Spec: s}, &out); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	return out.String()
}

func wantLines(t *testing.T, log string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if !strings.Contains("\n"+log, "\n"+line+"\n") {
			t.Errorf("no line %q in:\n%s", line, log)
		}
	}
}

// opamSandbox is how opam calls bubblewrap.
const opamSandbox = "bwrap --unshare-net --new-session --proc /proc --dev /dev --setenv TMPDIR /opam-tmp --tmpfs /opam-tmp --tmpfs /run " +
	"--ro-bind /usr /usr --ro-bind /bin /bin --ro-bind /lib /lib --ro-bind-try /lib64 /lib64 --ro-bind /etc /etc --bind /tmp /tmp"

func TestIsolatedStepsRunSudoBubblewrapAndLinux32(t *testing.T) {
	testenv.Slow(t, "needs root")
	enginetest.NeedUserNamespaces(t)
	programs := []string{testenv.Need(t, "sudo", "sudo"), testenv.Need(t, "bwrap", "bubblewrap"), testenv.Need(t, "linux32", "util-linux")}
	for _, pattern := range []string{"/usr/lib*/sudo/sudoers.so", "/lib/*/security/pam_unix.so", "/lib/*/security/pam_limits.so"} {
		found, _ := filepath.Glob(pattern)
		if len(found) == 0 {
			testenv.Missing(t, pattern+", as on Debian")
		}
		programs = append(programs, found...)
	}
	image := enginetest.ServeBusybox(t) + "/opam"
	enginetest.PushBusyboxWith(t, image, append(enginetest.HostPrograms(t, programs...),
		fetchtest.File("etc/passwd", "root:*:0:0::/root:/bin/sh\nopam:*:1000:1000::/tmp:/bin/sh\n", 0o644),
		fetchtest.File("etc/group", "root:x:0:\nopam:x:1000:\n", 0o644),
		fetchtest.File("etc/sudoers", "opam ALL=(ALL:ALL) NOPASSWD:ALL\n", 0o440),
		fetchtest.File("etc/security/limits.conf", "", 0o644),
		fetchtest.File("etc/pam.d/sudo", "auth required pam_unix.so\naccount required pam_unix.so\nsession required pam_limits.so\n", 0o644)))
	c := linux.Config{Dir: filepath.Join(t.TempDir(), "engine"), Protections: isolated}
	withEngine(t, c, func(e *linux.Engine) {
		for _, network := range []string{"", "(network host)"} {
			log := buildSteps(t, e, image, fmt.Sprintf(`(user (uid 1000) (gid 1000))
				(run %[1]s (shell "sudo touch /installed; echo sudo: $(stat -c %%u /installed)"))
				(run %[1]s (shell "%[2]s sh -c 'touch /tmp/built; touch /etc/x || echo bwrap: $(id -u) $(grep -c : /proc/net/dev)'; test -e /tmp/built"))
				(run %[1]s (shell "echo linux32: $(/usr/bin/linux32 uname -m)"))`, network, opamSandbox))
			wantLines(t, log, "sudo: 0", "bwrap: 1000 1")
			if runtime.GOARCH == "amd64" {
				wantLines(t, log, "linux32: i686")
			}
		}
	})
	c.Protections.ForbidNesting = true
	withEngine(t, c, func(e *linux.Engine) {
		wantLines(t, buildSteps(t, e, image, `(user (uid 1000) (gid 1000)) (run (shell "`+opamSandbox+` true || echo refused"))`), "refused")
	})
}

// An isolated job is refused dangerous system calls. The test passes invalid arguments, so the
// calls do nothing if they reach the kernel.
func TestIsolatedJobIsRefusedSystemCalls(t *testing.T) {
	testenv.Slow(t, "needs root")
	enginetest.NeedUserNamespaces(t)
	image := enginetest.ServeBusybox(t) + "/perl"
	perl := testenv.Need(t, "perl", "perl-base")
	enginetest.PushBusyboxWith(t, image, enginetest.HostPrograms(t, perl))
	calls := map[string]int{
		"keyctl":   unix.SYS_KEYCTL,
		"io_uring": unix.SYS_IO_URING_SETUP,
		"perf":     unix.SYS_PERF_EVENT_OPEN,
		"bpf":      unix.SYS_BPF,
		"fsync":    unix.SYS_FSYNC,
	}
	var script string
	for name, number := range calls {
		script += fmt.Sprintf(`print "%s ", syscall(%d, -1, 0, 0, 0, 0) < 0 ? $!+0 : 0, "\n";`, name, number)
	}
	dir := filepath.Join(t.TempDir(), "engine")
	probe := func(p runc.Protections) string {
		var out strings.Builder
		withEngine(t, linux.Config{Dir: dir, Protections: p}, func(e *linux.Engine) {
			if _, err := runCommand(t.Context(), e.Engine, image, container.Command{Argv: []string{perl, "-e", script}, Dir: "/"}, &out); err != nil {
				t.Fatalf("%v\n%s", err, &out)
			}
		})
		return out.String()
	}
	wantLines(t, probe(isolated), "keyctl 1", "io_uring 1", "perf 1", "bpf 1", "fsync 0") // 1 is EPERM
	if log := probe(runc.Protections{UserNamespace: true}); strings.Contains(log, "keyctl 1\n") || !strings.Contains(log, "fsync 0\n") {
		t.Errorf("without the profile:\n%s", log)
	}
}

func TestIsolationKeepsLayersAndCachesValid(t *testing.T) {
	testenv.Slow(t, "needs root")
	enginetest.NeedUserNamespaces(t)
	image := enginetest.ServeBusybox(t) + "/library/busybox"
	for _, store := range []string{linux.Overlay, linux.Copy} {
		c := linux.Config{Dir: filepath.Join(t.TempDir(), "engine"), Store: store}
		var steps string
		for i, step := range []struct {
			runc.Protections
			script string
		}{
			{script: "mkdir -p /old/sub /c/old; touch /old/sub/f /gone /c/gone; chown -R 7:8 /old /c/old"},
			{isolated, "mv /old /new; rm /gone /c/gone; touch /new/g /c/g; chown 9:10 /new/g /c/g; chmod 4755 /new/g; echo x >>/new/sub/f"},
			{script: "test ! -e /gone -a ! -e /c/gone -a ! -e /old; echo $(stat -c %u:%g:%a /new/sub/f /new/g /c/old /c/g /)"},
		} {
			c.Protections = step.Protections
			steps += fmt.Sprintf(`(run (cache (c (target /c))) (shell "umask 22; %s"))`, step.script)
			withEngine(t, c, func(e *linux.Engine) {
				if log := buildSteps(t, e, image, steps); i == 2 {
					wantLines(t, log, "7:8:644 9:10:4755 7:8:755 9:10:644 0:0:755")
				}
			})
		}
	}
}

// cancelOnOutput cancels a command when it says "ready".
type cancelOnOutput struct {
	strings.Builder
	cancel func()
}

func (c *cancelOnOutput) Write(p []byte) (int, error) {
	n, err := c.Builder.Write(p)
	if strings.Contains(c.String(), "ready\n") {
		c.cancel()
	}
	return n, err
}

func TestGVisor(t *testing.T) {
	testenv.Slow(t, "needs root")
	testenv.NeedRoot(t)
	testenv.Need(t, "runsc", "runsc")
	image := enginetest.ServeBusybox(t) + "/library/busybox"
	withEngine(t, linux.Config{Dir: filepath.Join(t.TempDir(), "engine"), Runtime: "runsc"}, func(e *linux.Engine) {
		wantLines(t, buildSteps(t, e, image, `(run (cache (c (target /c))) (shell "echo tree >/f; echo cache >/c/f"))
			(user (uid 7) (gid 7)) (run (network host) (cache (c (target /c))) (shell "echo $(cat /f /c/f) $(dmesg | grep -c 'Starting gVisor')"))`),
			"tree cache 1")

		checkout := t.TempDir()
		job := func(argv ...string) container.Command {
			return container.Command{Argv: argv, Dir: "/w", Binds: []container.Bind{{Source: checkout, Target: "/w"}},
				Secrets: []container.Secret{{Target: "/run/secrets/s", Value: []byte("value")}}, Grace: func(error) time.Duration { return time.Minute }}
		}
		var out strings.Builder
		exit, err := runCommand(t.Context(), e.Engine, image, job("sh", "-c", "cp /run/secrets/s artifact; exit 3"), &out)
		if text, _ := os.ReadFile(filepath.Join(checkout, "artifact")); err != nil || exit.Code != 3 || string(text) != "value" {
			t.Errorf("%+v, %v, artifact %q\n%s", exit, err, text, &out)
		}
		_, err = runCommand(t.Context(), e.Engine, image, job("nosuch"), &out)
		if f, ok := errors.AsType[*jobfault.Failure](err); !ok || f.ExitCode != 127 {
			t.Errorf("a missing program: %v", err)
		}
		greedy := job("sh", "-c", "x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done")
		greedy.Limits.Memory = 128 << 20
		if exit, err := runCommand(t.Context(), e.Engine, image, greedy, &out); err != nil || exit.OutOfMemory == 0 || exit.Code != 128+int(syscall.SIGKILL) {
			t.Errorf("all memory: %+v, %v\n%s", exit, err, &out)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		log := &cancelOnOutput{cancel: cancel}
		if _, err := runCommand(ctx, e.Engine, image,
			job("sh", "-c", "trap 'echo cleaned; exit' TERM; echo ready; while :; do sleep 0.1; done"),
			log); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
		wantLines(t, log.String(), "cleaned")
	})
}
