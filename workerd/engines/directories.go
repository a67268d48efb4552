package engines

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/checkout"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// The caches in the state directory. Their names are those that releases without marks wrote.
var (
	cloneLayout   = owndir.Layout{Mode: 0o700, Holds: owndir.Named(`.*-[0-9a-f]{24}(-shallow)?\.(git|git\.new|git\.gone|lock)|input-\d+|weir-authorities\.pem`)}
	stepLogLayout = owndir.Layout{Mode: 0o700, Holds: owndir.Named(`[0-9a-f]{64}(\.new)?`)}
)

// claimDirectories takes the directories in which the worker deletes files. The engine for
// containers claims its own.
func (x *Engines) claimDirectories(env workerd.Env) error {
	err := cloneLayout.Claim(filepath.Join(env.StateDir, "git"))
	if err == nil && x.docker.kind != "" {
		err = stepLogLayout.Claim(filepath.Join(env.StateDir, "docker"))
	}
	if err != nil {
		return misconfig.Path(fmt.Errorf("prepare state directory (--state-dir): %w", err))
	}
	if err := checkout.ClaimWorkDir(env.WorkDir); err != nil {
		return err
	}
	return x.lockWorkDir(env.WorkDir)
}

// lockWorkDir keeps a second worker away, which would take running attempts for those of a crash
// and delete them. On a file system that cannot lock a directory, the worker goes without.
func (x *Engines) lockWorkDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("lock work directory: %w", err)
	}
	x.closers = append(x.closers, func() { _ = dir.Close() }) // it was only read
	if errors.Is(unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		return fmt.Errorf("another worker is using the work directory %s: give each worker its own --work-dir", path)
	}
	return nil
}
