//go:build linux

package kind_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/kind/command"
	"github.com/weirbuild/weir/workerd/internal/kind/custom"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

// Every kind runs a shell script in a directory that has the job's source and inputs. The script finds the
// secret "token" in $WEIR_SECRETS, and the worker's variable in $PASSED.
var kinds = map[string]struct {
	open       func(*testing.T, jobdir.Settings, *supervise.Runner) executor.Executor
	newJob     func(script, dir string) *pb.JobSpec
	hasDir     bool // the kind supports --dir
	knowsItsID bool // the job sees its id; not in a build step, where that would defeat the cache
}{
	"command": {
		open: func(t *testing.T, s jobdir.Settings, r *supervise.Runner) executor.Executor { return openHost(t, s, r) },
		newJob: func(script, dir string) *pb.JobSpec {
			return &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-c", script}, Dir: dir}}}
		},
		hasDir: true, knowsItsID: true,
	},
	"custom": {
		open: func(t *testing.T, s jobdir.Settings, r *supervise.Runner) executor.Executor {
			return custom.New(custom.Kind{Name: "sh", Program: "/bin/sh"}, openHost(t, s, r))
		},
		newJob: func(script, _ string) *pb.JobSpec {
			return &pb.JobSpec{Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: "sh", Payload: []byte(script + "\n")}}}
		},
		knowsItsID: true,
	},
	"sandbox": {
		open: func(t *testing.T, s jobdir.Settings, _ *supervise.Runner) executor.Executor {
			e, err := sandbox.New(sandbox.Config{Settings: s, Engine: openEngine(t)})
			testenv.Must(t, err)
			return e
		},
		newJob: func(script, dir string) *pb.JobSpec {
			return &pb.JobSpec{
				Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{
					Image:   "busybox",
					Command: &pb.CommandJob{Argv: []string{"sh", "-c", script}, Dir: dir},
				}},
			}
		},
		hasDir: true, knowsItsID: true,
	},
	"obuilder": {
		open: func(t *testing.T, s jobdir.Settings, _ *supervise.Runner) executor.Executor {
			e, err := job.New(job.Config{Settings: s, Builder: obuilder.Builder{Engine: openEngine(t)}})
			testenv.Must(t, err)
			return e
		},
		newJob: func(script, _ string) *pb.JobSpec {
			return &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: fmt.Sprintf(`((from busybox) (shell /bin/sh -c) (workdir /src)
				(env WEIR_SECRETS /run/secrets) (copy (src .) (dst /src/)) (run (secrets (token (target /run/secrets/token))) (shell %q)))`, script)}}}
		},
	},
	"docker": {
		open: openDocker,
		newJob: func(script, dir string) *pb.JobSpec {
			return &pb.JobSpec{
				Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{
					Dir: dir,
					Dockerfile: &pb.DockerJob_Contents{Contents: "FROM busybox\nCOPY . /\n" +
						"RUN --mount=type=secret,id=token --mount=type=secret,id=PASSED WEIR_SECRETS=/run/secrets; " +
						"PASSED=$(cat /run/secrets/PASSED); " + script},
				}},
			}
		},
		hasDir: true,
	},
}

func TestKindsAgree(t *testing.T) {
	t.Setenv("PASSED", "from the worker")
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			settings, runner := newSettings(t)
			cluster := new(files.Cluster)
			w := cluster.NewWorker(t, kind.open(t, settings, runner), t.TempDir())
			w.Secrets = map[string][]byte{"token": []byte("hunter2-hunter2")}
			upload := cluster.Upload(t, map[string]string{"source": "uploaded", "sub/source": "below"})
			newJob := func(script, dir string) *pb.JobSpec {
				spec := kind.newJob(script, dir)
				spec.Upload, spec.Artifacts = upload, []string{"out"}
				return spec
			}

			first := w.Run(newJob(`echo "$(cat source), $PASSED, [${UNSET-}${WEIR_JOB_ID-}]" >out; echo "secret: $(cat $WEIR_SECRETS/token)"`, ""))
			first.Want(files.Succeeded, "out=uploaded, from the worker, "+map[bool]string{true: "[7]", false: "[]"}[kind.knowsItsID], "secret: ***")

			withInput := newJob("cut -d, -f1 out >in; echo $(cat in source) >out", "")
			withInput.Inputs = []uint64{first.Job}
			w.Run(withInput).Want(files.Succeeded, "out=uploaded uploaded")

			if r := w.Run(newJob("exit 3", "")).Want(files.Failed, ""); r.ExitCode != 3 {
				t.Errorf("exit code %d, want 3", r.ExitCode)
			}
			cancel := func(stop context.CancelCauseFunc) { stop(executor.ErrCancelled) }
			w.RunUntil(newJob("touch out; echo ready; sleep 1000", ""), "ready", cancel).Want(files.Cancelled, "")

			badPattern := newJob("true", "")
			badPattern.Artifacts = []string{"../out"}
			w.Run(badPattern).Want(files.Failed, "", "../out")
			if kind.hasDir {
				withInput := newJob("cut -d, -f1 out >in; echo $(cat in source) >out", "sub")
				withInput.Inputs = []uint64{first.Job}
				w.Run(withInput).Want(files.Succeeded, "out=uploaded below")
				for dir, says := range map[string]string{
					"nosuch": "does not exist in the checkout",
					"source": "is not a directory",
					"..":     "leads outside the checkout",
				} {
					w.Run(newJob("true", dir)).Want(files.Failed, "", fmt.Sprintf("%q %s", dir, says))
				}
			}
			for _, dir := range []string{settings.WorkDir, settings.Secrets.Dir()} {
				if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
					t.Errorf("left in %s: %v, %v", dir, left, err)
				}
			}
		})
	}
}

// The failure must be the exit that the worker stores, or a restart would report a success.
func TestCommandThatLackedHistoryFailsAtItsExit(t *testing.T) {
	for _, name := range []string{"command", "custom", "sandbox"} {
		t.Run(name, func(t *testing.T) {
			settings, runner := newSettings(t)
			cluster := new(files.Cluster)
			w := cluster.NewWorker(t, kinds[name].open(t, settings, runner), t.TempDir())
			var stack files.Stack
			cluster.UploadLayer(t, &stack, t.TempDir())
			run := func(script string) files.Result {
				spec := kinds[name].newJob(script, "")
				spec.Layers = stack.WithEmptyGit()
				spec.Upload = spec.Layers.Files[0]
				return w.Run(spec)
			}
			const missed, lacked = "touch .git/" + layers.MissedHistory, "; touch .git/" + layers.LackedHistory
			run(missed).Want(files.Succeeded, "", "Warning: git needed files that were not sent")
			r := run(missed+lacked).Want(files.Failed, "", "Job failed: the command exited with 0, but git needed files that were not sent")
			if r.Exit.GetKind() != files.Failed || r.ExitCode != 0 || !strings.Contains(r.Message, "--git-history all") {
				t.Errorf("the exit is %v, and the outcome %v", r.Exit, r.Outcome)
			}
			if r := run(missed+lacked+"; exit 3").Want(files.Failed, "", "Warning: git needed"); r.ExitCode != 3 {
				t.Errorf("the outcome is %v", r.Outcome)
			}
		})
	}
}

func newSettings(t *testing.T) (jobdir.Settings, *supervise.Runner) {
	base := t.TempDir()
	testenv.Must(t, errors.Join(os.Chmod(base, 0o711), os.Chmod(filepath.Dir(base), 0o711)))
	s := jobdir.Settings{WorkDir: filepath.Join(base, "work"), PassEnv: []string{"PASSED", "UNSET"}}
	if os.Geteuid() == 0 {
		s.JobUser = &supervise.User{Name: "nobody", UID: 65534, GID: 65534}
	}
	var err error
	s.Secrets, err = secretdir.Open(s.WorkDir)
	testenv.Must(t, err)
	t.Cleanup(s.Secrets.Close)
	runner := &supervise.Runner{Mode: supervise.Subreaper}
	t.Cleanup(runner.Close)
	return s, runner
}

func openHost(t *testing.T, s jobdir.Settings, r *supervise.Runner) *command.Executor {
	e, err := command.New(command.Config{Settings: s, Runner: r})
	testenv.Must(t, err)
	return e
}

func openEngine(t *testing.T) *engine.Engine {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	e, err := linux.Open(t.Context(), linux.Config{
		Dir:     t.TempDir(),
		Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}},
	})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, e.Close()) })
	return e.Engine
}

func openDocker(t *testing.T, s jobdir.Settings, r *supervise.Runner) executor.Executor {
	testenv.NeedRoot(t)
	daemon := dockertest.StartBuildKit(t, enginetest.ServeBusybox(t))
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	buildkit, err := docker.OpenBuildKit(t.Context(), docker.EngineConfig{BuildkitAddr: daemon.Addr, BuildkitRoot: daemon.Root(), Dir: t.TempDir(), Runner: r})
	testenv.Must(t, err)
	e, err := docker.New(docker.Config{Settings: s, Engine: buildkit})
	testenv.Must(t, err)
	return e
}
