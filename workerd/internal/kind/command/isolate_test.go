//go:build linux

package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

// newIsolatedExecutor returns an executor with all protections that this user can have.
func newIsolatedExecutor(t *testing.T, shared ...string) *Executor {
	t.Helper()
	testenv.Slow(t, "makes namespaces or mounts")
	r := &supervise.Runner{Mode: modes()[0]}
	t.Cleanup(r.Close)
	return newExecutor(t, r, func(c *Config) {
		c.Paths, c.Isolation = SamePaths, Isolation{Tmp: true, Locks: true, IPC: true, Shared: shared}
		if os.Geteuid() == 0 {
			c.Isolation.UIDs = isolation.UIDRange{First: 70900, Last: 70901}
		}
		area, err := secretdir.Open(c.WorkDir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(area.Close)
		c.Secrets = area
	})
}

// wantOutput runs a script that must succeed and print exactly want.
func wantOutput(t *testing.T, e *Executor, text, want string) {
	t.Helper()
	if o, log := run(t, e, script(text)); o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || log != want {
		t.Errorf("%s: %v, and it printed %q; want %q", text, o, log, want)
	}
}

// whileRunning runs a script, and calls meanwhile before its job ends.
func whileRunning(t *testing.T, e *Executor, text string, meanwhile func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ready, ended := make(chan struct{}), make(chan struct{})
	log := &firstWriteHook{do: func() { close(ready) }}
	go func() {
		defer close(ended)
		// the job is cancelled, so its result does not matter
		_, _ = e.Run(ctx, task(script("set -e; "+text+"; echo ready; exec sleep 1000")), log)
	}()
	select {
	case <-ready:
		meanwhile()
	case <-ended:
		t.Errorf("%s ended early: %s", text, log.String())
	}
	cancel()
	testenv.Receive(t, ended)
}

// makeHostTmpDir makes a directory in the host's /tmp that every user can write to.
func makeHostTmpDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "weir-test-")
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func TestIsolatedJobsShareNoTemporaryFiles(t *testing.T) {
	e, host := newIsolatedExecutor(t), makeHostTmpDir(t)
	name := filepath.Base(host) + "-note"
	each := "for d in /tmp /var/tmp /dev/shm /run/lock; do test -d $d || continue; "
	look := each + "test ! -e $d/" + name + " || echo found in $d; done; test ! -e " + host
	whileRunning(t, e, each+"echo 1 > $d/"+name+"; done", func() {
		wantOutput(t, e, look, "")
		if _, err := os.Stat("/tmp/" + name); err == nil {
			t.Error("the job wrote to the host's /tmp")
		}
		attempts, _ := filepath.Glob(filepath.Join(e.area.WorkDir, "attempt-*"))
		if len(attempts) != 1 {
			t.Errorf("the directories of running attempts: %q", attempts)
			return
		}
		wantOutput(t, e, "test ! -e "+attempts[0], "") // that directory holds the other job's /tmp
	})
	wantOutput(t, e, look, "") // this job gets the same user as the earlier one
	wantOutput(t, e, `test $(stat -c %d /tmp) = $(stat -c %d "$HOME") && stat -c %a /tmp /dev/shm`, "1777\n1777\n")
	wantNothingLeft(t, e)
}

func TestJobsWithoutOwnLocksKeepEachOtherOut(t *testing.T) {
	testenv.NeedRoot(t)
	e := newIsolatedExecutor(t)
	e.isolation.Locks = false
	lock := "exec 9<" + lockDir + "; flock -n 9"
	whileRunning(t, e, lock+"; echo 1 >/tmp/own", func() { wantOutput(t, e, lock+" || echo taken; test ! -e /tmp/own", "taken\n") })
}

func TestIsolatedJobsShareNoIPC(t *testing.T) {
	e := newIsolatedExecutor(t)
	look := "cat /proc/sysvipc/msg /proc/sysvipc/shm /proc/sysvipc/sem | grep -vc key; ls /dev/mqueue 2>/dev/null; true"
	whileRunning(t, e, "ipcmk -Q; ipcmk -M 4096; ipcmk -S 1; test ! -d /dev/mqueue || touch /dev/mqueue/q", func() { wantOutput(t, e, look, "0\n") })
	wantOutput(t, e, look, "0\n")
}

func TestDeletedSecretDirectoryReturnsAfterTheRunningJobs(t *testing.T) {
	e := newIsolatedExecutor(t)
	whileRunning(t, e, "true", func() {
		testenv.Must(t, os.RemoveAll(e.area.Secrets.Dir()))
		if why := e.Unready(); !strings.Contains(why, "when its running host jobs have ended") {
			t.Errorf("the worker is unready because of %q", why)
		}
	})
	if why := e.Unready(); why != "" {
		t.Errorf("the worker stays unready: %s", why)
	}
	testenv.Must(t, os.RemoveAll(e.area.Secrets.Dir()))
	wantOutput(t, e, "echo ran", "ran\n")
}

func TestHiddenDaemonsLeaveOnlyTheResolver(t *testing.T) {
	testenv.NeedRoot(t)
	root := t.TempDir()
	for _, name := range []string{"run/dbus/system_bus_socket", "run/systemd/private", "run/systemd/transient/a.service", "run/user/1000/bus",
		"var/log/journal/system.journal", "run/docker.sock", resolverMonitor, resolverDir + "/io.systemd.Resolve", resolverDir + "/stub-resolv.conf", "own"} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(filepath.Base(name)+"\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Symlink("../run", root+"/var/run"), os.Symlink("run/systemd/resolve/stub-resolv.conf", root+"/resolv.conf")); err != nil {
		t.Fatal(err)
	}
	view := supervise.View{Mounts: []supervise.Mount{{Source: root + "/own", Target: root + "/resolv.conf", ReadOnly: true}}} // as for a private network
	if err := hideDaemons(&view, root); err != nil {
		t.Fatal(err)
	}
	r := &supervise.Runner{Mode: modes()[0]}
	defer r.Close()
	if !r.Mode.HasNamespaces() {
		testenv.Missing(t, "namespaces")
	}
	var out bytes.Buffer
	argv := []string{"/bin/sh", "-c", "cat resolv.conf; find run var -type f -exec cat {} + | sort"}
	_, err := r.Run(t.Context(), supervise.Command{Argv: argv, Env: []string{"PATH=" + supervise.DefaultPath()}, Dir: root, View: view}, &out)
	if want := "own\ndocker.sock\nio.systemd.Resolve\nown\n"; err != nil || out.String() != want {
		t.Errorf("the job sees %q, want %q; error %v", out.String(), want, err)
	}
}

func TestIsolatedJobsKeepSharedPathsAndTheirProgram(t *testing.T) {
	shared, host := makeHostTmpDir(t), makeHostTmpDir(t)
	e := newIsolatedExecutor(t, shared, filepath.Join(host, "missing"))
	warning := "Warning: the worker's --shared-path " + host + "/missing is not shared: no such file or directory\n"
	wantOutput(t, e, "echo 1 > "+shared+"/note", warning)
	wantOutput(t, e, "cat "+shared+"/note", warning+"1\n")

	closed := filepath.Join(host, "closed")
	if err := os.Mkdir(closed, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{host, closed} {
		if err := os.WriteFile(filepath.Join(dir, "tool"), []byte("#!/bin/sh\n/bin/ls "+host+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	spec := script("", &pb.EnvVar{Name: "PATH", Value: host})
	for _, name := range []string{host + "/tool", "tool"} {
		spec.GetCommand().Argv = []string{name}
		if o, log := run(t, e, spec); log != warning+"tool\n" {
			t.Errorf("%s: %v, and it sees %q", name, o, log)
		}
	}
	if os.Geteuid() == 0 {
		spec.GetCommand().Argv = []string{closed + "/tool"}
		o, _ := run(t, e, spec)
		wantFailed(t, o, "no such file")
	}
}

func TestIsolatedJobsCanShareAWholeTemporaryDirectory(t *testing.T) {
	for _, dir := range []string{"/run/lock", "/var/tmp"} {
		file, err := os.CreateTemp(dir, "weir-test-")
		if err != nil {
			t.Log(err) // on some machines, only root may write to /run/lock
			continue
		}
		t.Cleanup(func() { _, _ = file.Close(), os.Remove(file.Name()) })
		wantOutput(t, newIsolatedExecutor(t, dir), "ls "+file.Name(), file.Name()+"\n")
	}
}

func TestNameOfProgramUncoversNoOtherFiles(t *testing.T) {
	shared, host := makeHostTmpDir(t), makeHostTmpDir(t)
	e, name := newIsolatedExecutor(t, shared), filepath.Base(host)
	wantOutput(t, e, "cd "+shared+" && mkdir -p a/b/c && ln -s a/b/c link && ln -s /bin/sh a/"+name, "")
	spec := script("test -e " + host + " || echo covered")
	// The kernel resolves this path to a shell, but filepath.Clean turns it into the directory
	// host.
	spec.GetCommand().Argv[0] = shared + "/link/../../" + name
	if o, log := run(t, e, spec); log != "covered\n" {
		t.Errorf("%v, and it printed %q", o, log)
	}
}

func TestIsolatedJobsHaveTheirOwnUsers(t *testing.T) {
	testenv.NeedRoot(t)
	shared := makeHostTmpDir(t)
	e := newIsolatedExecutor(t, shared)
	const who = `echo $(whoami) $(id -gn) $USER; test "$(getent passwd $(id -u) | cut -d: -f6)" = "$HOME"`
	whileRunning(t, e, "umask 077; echo 1 > "+shared+"/own", func() {
		wantOutput(t, e, who+" && ! cat "+shared+"/own 2>/dev/null", "weir-job-70901 weir-job-70901 weir-job-70901\n")
		if err := e.Healthcheck(t.Context()); err != nil {
			t.Error(err)
		}
	})
	wantOutput(t, e, who+" && grep NoNewPrivs /proc/self/status", "weir-job-70900 weir-job-70900 weir-job-70900\nNoNewPrivs:\t1\n")

	job := task(script(`cat "$WEIR_SECRETS/token"`))
	job.Secrets = map[string][]byte{"token": []byte("sesame")}
	var log bytes.Buffer
	if o, err := e.Run(t.Context(), job, &log); err != nil || log.String() != "sesame" {
		t.Errorf("a secret: %v, %v, %q", o, err, log.String())
	}
}

func TestIsolatedJobsKeepCachesFromUserToUser(t *testing.T) {
	testenv.NeedRoot(t)
	e, cluster := newIsolatedExecutor(t), new(files.Cluster)
	w := cluster.NewWorker(t, e, filepath.Join(t.TempDir(), "files"))
	first := withCaches("umask 077; mkdir ~/c/d; id -u | tee ~/c/d/f > out", "~/c")
	first.Artifacts = []string{"out"}
	next := withCaches("set -e; id -u | tee -a out >> ~/c/d/f; echo $(cat out ~/c/d/f)", "~/c")
	next.Inputs = []uint64{w.Run(first).Want(files.Succeeded, "out=70900").Job}
	whileRunning(t, e, "true", func() { w.Run(next).Want(files.Succeeded, "", "kept on this worker", "70900 70901 70900 70901\n") })
}

func TestIsolatedJobFindsNoKeysOfEarlierJobs(t *testing.T) {
	testenv.NeedRoot(t)
	e := newIsolatedExecutor(t)
	for _, ring := range []string{"user", "session"} {
		spec := script("")
		spec.GetCommand().Argv = []string{"/proc/self/exe"} // the supervisor's program, which is this test binary
		spec.GetCommand().Env = []*pb.EnvVar{{Name: keyringVar, Value: ring}}
		for range 2 {
			if o, log := run(t, e, spec); strings.Contains(log, "cannot") {
				testenv.Missing(t, "keyrings: "+log)
			} else if log != "added\n" {
				t.Errorf("%s keyring: %v, %q", ring, o, log)
			}
		}
	}
}

const keyringVar = "COMMAND_TEST_KEYRING"

// If keyringVar is set, this test binary acts as a job that adds a key to a keyring, unless the key
// is already there.
func init() {
	ring, ok := map[string]int{"user": unix.KEY_SPEC_USER_KEYRING, "session": unix.KEY_SPEC_SESSION_KEYRING}[os.Getenv(keyringVar)]
	if !ok {
		return
	}
	if _, err := unix.KeyctlSearch(ring, "user", "weir-test", 0); err == nil {
		fmt.Println("found")
	} else if _, err := unix.AddKey("user", "weir-test", []byte("1"), ring); err != nil {
		fmt.Println("cannot add a key:", err)
	} else {
		fmt.Println("added")
	}
	os.Exit(0)
}
