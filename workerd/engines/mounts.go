//go:build linux

package engines

import (
	"errors"
	"path/filepath"

	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
	"github.com/weirbuild/weir/workerd/misconfig"
)

const containerMountHelp = "file or directory that container jobs and their services can read, as `HOST[:PATH]`; may be repeated"

func (es *Engines) checkMountFlags() error {
	if len(es.mounts) > 0 && !es.allowsSandbox {
		return errors.New("--container-mount is only for container jobs: add --allow-sandbox, or leave it out")
	}
	_, err := sandbox.ParseHostMounts(es.mounts)
	return err
}

// openHostMounts returns the mounts of --container-mount. It refuses those that would give jobs the worker's secrets.
func (es *Engines) openHostMounts(env workerd.Env) (*sandbox.HostMounts, error) {
	list, err := sandbox.ParseHostMounts(es.mounts)
	if err != nil {
		return nil, err
	}
	capability := es.cfg.CapabilityFile()
	if config := es.flagSet.Lookup("config"); capability == "" && config != nil { // that file may hold the capability itself
		capability = config.Value.String()
	}
	mounts := &sandbox.HostMounts{List: list, Private: map[string]string{}, RefusesSockets: es.teams}
	for _, private := range []struct{ path, what string }{
		{capability, "the worker's capability"},
		{es.cfg.GitCredentials, "the worker's git credentials"},
		{env.StateDir, "the worker's state directory"},
		{env.WorkDir, "the worker's work directory"},
		{secretdir.BaseDir, "the secrets of jobs"},
	} {
		if private.path == "" {
			continue
		}
		path, err := filepath.Abs(private.path)
		if err != nil {
			return nil, err
		}
		mounts.Private[path] = private.what
	}
	if err := mounts.Check(); err != nil {
		return nil, misconfig.Errorf("%w", err)
	}
	return mounts, nil
}
