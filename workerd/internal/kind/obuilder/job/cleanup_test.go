//go:build linux

package job_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

const waitForMount = "echo waiting; until [ -e /mounted ]; do sleep 0.01; done; "

// removalBlocker is a log that keeps the container of a step that runs waitForMount from being removed.
type removalBlocker struct {
	t         *testing.T
	engineDir string
	mount     string
}

func (b *removalBlocker) Write(text []byte) (int, error) {
	if strings.Contains(string(text), syscall.EBUSY.Error()) {
		b.t.Errorf("the worker's error could pass for the step's complaint: %s", text)
	}
	if string(text) == "waiting\n" {
		configs, _ := filepath.Glob(filepath.Join(b.engineDir, "sandbox/bundles/*/config.json"))
		trees, _ := filepath.Glob(filepath.Join(b.engineDir, "store/work/*/merged"))
		b.mount = filepath.Join(filepath.Dir(configs[0]), "busy")
		err := errors.Join(os.Mkdir(b.mount, 0o700), syscall.Mount("weir-test", b.mount, "tmpfs", 0, ""),
			os.Mkdir(filepath.Join(trees[0], "mounted"), 0o700))
		if err != nil {
			b.t.Error(err)
		}
	}
	return len(text), nil
}

// An error would make the cluster run a deployment again, or hide a failure behind another attempt.
func TestErrorAfterAStepRepeatsNoFailureOrDeployment(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
		log := &removalBlocker{t: t, engineDir: filepath.Join(dir, "engine")}
		mirror := fetch.Mirror{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}
		engine, err := linux.Open(t.Context(), linux.Config{Dir: log.engineDir, Mirrors: []fetch.Mirror{mirror}})
		testenv.Must(t, err)
		defer func() { testenv.Must(t, engine.Close()) }()
		e, err := job.New(job.Config{
			Settings: jobdir.Settings{WorkDir: filepath.Join(dir, "work"), Log: hclog.NewNullLogger()},
			Builder:  obuilder.Builder{Engine: engine.Engine},
		})
		testenv.Must(t, err)
		progress := new(executor.Progress)
		run := func(script string, key *pb.Concurrency) (*pb.Outcome, error) {
			text := `((from busybox) (shell /bin/sh -c) (run (shell "` + waitForMount + script + `")))`
			spec := &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: text}}, Concurrency: key}
			defer func() { testenv.Must(t, syscall.Unmount(log.mount, 0)) }()
			return e.Run(t.Context(), executor.Task{Lease: 7, Spec: spec, Progress: progress}, log)
		}
		if o, err := run("exit 3", nil); err != nil || o.ExitCode != 3 {
			t.Errorf("a failed step: %v, %v", o, err)
		}
		o, err := run("true", &pb.Concurrency{Key: "deploy"})
		if err == nil || progress.State() != pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED {
			t.Errorf("a deployment: %v, %v", o, err)
		}
		if o, err := run("true", nil); err == nil {
			t.Errorf("a sound build does not move to another worker: %v", o)
		}
	})
}
