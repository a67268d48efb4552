//go:build linux

package docker_test

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// A step's output is nowhere on the engine's disk after the build, however it ended. Other users' builds
// keep their records.
func testBuildKitHistory(b *fixture, daemon *dockertest.BuildKit) {
	dir := b.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM busybox\nRUN echo another\n"), 0o600); err != nil {
		b.Fatal(err)
	}
	buildctl := func(args ...string) string {
		b.Helper()
		return b.commandOutput(filepath.Join(daemon.Bin, "buildctl"), append([]string{"--addr", daemon.Addr}, args...)...)
	}
	buildctl("build", "--frontend", "dockerfile.v0", "--local", "context="+dir, "--local", "dockerfile="+dir)
	checkNoRecordsLeft(b, daemon.Root(), func() int { return strings.Count(buildctl("debug", "histories", "--format", "{{.Record.Ref}}"), "\n") })

	// The next worker removes the records that a killed worker has left.
	mark := docker.WorkerMarkPrefix(filepath.Join(b.dir, "steps"))
	buildctl("build", "--frontend", "dockerfile.v0", "--local", "context="+dir, "--local", "dockerfile="+dir, "--opt", "weir-build="+mark+"left")
	if _, err := docker.OpenBuildKit(b.Context(), b.engineConfig(daemon)); err != nil {
		b.Fatal(err)
	}
	if left := strings.Count(buildctl("debug", "histories", "--format", "{{.Record.Ref}}"), "\n"); left != 1 {
		b.Errorf("after a crash: %d records are left", left)
	}
}

// testDockerHistory checks that Docker's daemon keeps no step's output after a build, given a
// buildx that can remove records. With a buildx that cannot, jobs with secrets are refused.
func testDockerHistory(b *fixture, daemon *dockertest.Docker) {
	dir := b.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM busybox\nRUN echo another\n"), 0o600); err != nil {
		b.Fatal(err)
	}
	b.commandOutput("docker", "build", "--quiet", dir)
	records := func() int {
		return strings.Count(b.commandOutput("docker", "buildx", "history", "ls", "--format", "{{.Ref}}"), "\n")
	}
	checkNoRecordsLeft(b, daemon.Root(), records)
	checkRecordFileErrors(b, records)

	b.Setenv("DOCKER_CONFIG", dockertest.OldBuildx(b))
	e, err := docker.OpenProgram(b.Context(), docker.EngineConfig{Dir: filepath.Join(b.dir, "steps"), Runner: b.runner})
	if err != nil {
		b.Fatal(err)
	}
	if what := e.String(); !strings.Contains(what, "with BuildKit, but not for jobs with secrets") {
		b.Errorf("with an old buildx it is %s", what)
	}
	r := docker.Request{Scratch: b.TempDir(), Job: &pb.DockerJob{}, Secrets: []string{"token"}}
	if err := e.Build(b.Context(), r, io.Discard); err == nil || !strings.Contains(err.Error(), "install buildx 0.20 or later") {
		b.Errorf("a job with secrets and an old buildx: %v", err)
	}
}

// checkRecordFileErrors checks that if Docker does not remove the files of records, jobs with secrets
// report it, and other jobs are not affected.
func checkRecordFileErrors(b *fixture, records func() int) {
	real, err := exec.LookPath("docker")
	if err != nil {
		b.Fatal(err)
	}
	bin := b.TempDir()
	script := "#!/bin/sh\ncase \"$*\" in 'builder prune'*) echo not today; exit 1; esac\nexec " + real + " \"$@\"\n"
	if err := os.WriteFile(filepath.Join(bin, "docker"), []byte(script), 0o755); err != nil {
		b.Fatal(err)
	}
	b.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	e, err := docker.OpenProgram(b.Context(), docker.EngineConfig{Dir: filepath.Join(b.dir, "steps"), Runner: b.runner})
	if err != nil {
		b.Fatal(err)
	}
	lame := b.withEngine(e)
	lame.mustBuild(nil, inlineJob("FROM busybox\nRUN echo no secret\n"), "\nno secret\n")
	if left := records(); left != 1 {
		b.Errorf("%d records are left, want that of another's build", left)
	}
	task := b.task(nil, inlineJob("FROM busybox\nRUN exit 5\n"))
	task.Secrets = map[string][]byte{"token": []byte("x")}
	o, err := lame.executor.Run(b.Context(), task, io.Discard)
	if err != nil || o.ExitCode != 5 || !strings.Contains(o.Message, "; remove the files of Docker's records of a build: not today") {
		b.Errorf("a failure, and files that stay: %v, %v", o, err)
	}
}

// checkNoRecordsLeft runs builds that print a secret and end in every possible way. The record of another
// user's build must exist before and after.
func checkNoRecordsLeft(b *fixture, root string, records func() int) {
	const token = "hunter2-in-history"
	run := func(script, want string, cause error) {
		b.Helper()
		ctx, cancel := context.WithCancelCause(b.Context())
		defer cancel(nil)
		task := b.task(nil, inlineJob("FROM busybox\nRUN --mount=type=secret,id=token cat /run/secrets/token; "+script+"\n"))
		task.Secrets = map[string][]byte{"token": []byte(token)}
		out := &watchedLog{want: "hanging\n", then: func() { cancel(cause) }}
		o, err := executor.Standard(b.executor, "w").Run(ctx, task, out)
		if (err != nil) != (cause == executor.ErrFenced) || !strings.HasSuffix(o.GetKind().String(), want) || !strings.Contains(out.text.String(), "***") {
			b.Errorf("%v, %v\n%s", o, err, out.text.String())
		}
		if left := records(); left != 1 {
			b.Errorf("%s: %d records are left, want that of another's build", script, left)
		}
	}
	run("echo done", "SUCCEEDED", nil)
	run("exit 3", "FAILED", nil)
	run("echo; echo hanging; sleep 1000", "CANCELLED", executor.ErrCancelled)
	run("echo; echo hanging; sleep 1001", "UNSPECIFIED", executor.ErrFenced) // the client is killed, and the daemon ends the build on its own
	if found := filesWith(b, root, token); len(found) > 0 {
		b.Errorf("a secret that a step has printed is in %q", found)
	}
}

// commandOutput runs a program and returns its output.
func (b *fixture) commandOutput(program string, args ...string) string {
	b.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		b.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}

// filesWith returns the files below a directory that contain a text.
func filesWith(b *fixture, dir, text string) (found []string) {
	b.Helper()
	seen := 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it is gone, or not a file
		}
		content, err := os.ReadFile(path)
		if err == nil {
			seen++
		}
		if bytes.Contains(content, []byte(text)) {
			found = append(found, path)
		}
		return nil
	})
	if err != nil || seen == 0 {
		b.Fatalf("looked into %d files of %s: %v", seen, dir, err)
	}
	return found
}
