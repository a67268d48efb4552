package engines

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// Layouts of the cache directories in the state directory. The name patterns recognize directories
// of older releases, which wrote no ownership marks.
var (
	cloneLayout = owndir.Layout{
		Mode:  0o700,
		Holds: owndir.Named(`.*-[0-9a-f]{24}(-shallow)?\.(git|git\.new|git\.gone|lock)|input-\d+|weir-authorities\.pem`),
	}
	stepLogLayout = owndir.Layout{Mode: 0o700, Holds: owndir.Named(`[0-9a-f]{64}(\.new)?`)}
)

// claimDirectories marks as weir's own the directories in which the worker deletes files. The
// container engine claims its directories itself.
func (es *Engines) claimDirectories(env workerd.Env) error {
	err := cloneLayout.Claim(filepath.Join(env.StateDir, "git"))
	if err == nil && es.buildsDockerfiles() {
		err = stepLogLayout.Claim(filepath.Join(env.StateDir, "docker"))
	}
	if err != nil {
		return misconfig.Path(fmt.Errorf("prepare state directory (--state-dir): %w", err))
	}
	if err := jobdir.ClaimWorkDir(env.WorkDir); err != nil {
		return err
	}
	return es.lockWorkDir(env.WorkDir)
}

// lockWorkDir locks the work directory against a second worker, which would mistake running
// attempts for leftovers of a crash and delete them. If the file system cannot lock a directory,
// the worker runs without the lock.
func (es *Engines) lockWorkDir(path string) error {
	lockable := path
	if runtime.GOOS == "windows" { // Windows can lock only files, not directories.
		lockable = filepath.Join(path, owndir.Mark)
	}
	dir, err := os.Open(lockable)
	if err != nil {
		return fmt.Errorf("lock work directory: %w", err)
	}
	es.closers = append(es.closers, func() { _ = osfile.UnlockAndClose(dir) }) // nothing was written, so Close cannot lose data
	if errors.Is(osfile.TryLockFile(dir), syscall.EWOULDBLOCK) {
		return fmt.Errorf("another worker is using the work directory %s: give each worker its own --work-dir", path)
	}
	return nil
}

// jobDirs returns the settings of the directories of one kind of job.
func (es *Engines) jobDirs(env workerd.Env, workDir string, log hclog.Logger) jobdir.Settings {
	return jobdir.Settings{WorkDir: workDir, Source: es.source, JobUser: es.jobUser, PassEnv: es.cfg.PassEnv, Trash: env.Trash, Log: log}
}
