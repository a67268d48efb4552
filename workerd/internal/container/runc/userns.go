//go:build linux

package runc

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
)

// Remapper gives a container with its own user ids access to directories that the kernel cannot
// idmap. *overlay.Store implements it.
type Remapper interface {
	Remap(dir string, ids *userns.Range) (mapped string, restore func() error, err error)
}

// UseRemapper sets the Remapper, which is the store of the trees that commands run in. Call it
// before Run.
func (s *Sandbox) UseRemapper(r Remapper) { s.remapper = r }

// Isolation implements container.Isolating.
func (s *Sandbox) Isolation() container.Isolation {
	p := s.cfg.Protections
	return container.Isolation{UserNamespace: p.UserNamespace, Seccomp: p.Seccomp, ForbidNesting: p.Seccomp && p.ForbidNesting, GVisor: s.gvisor}
}

// listGroups returns the command's supplementary groups. In a user namespace, it drops ids of
// userns.Size and above. They would give no rights, since their files appear to belong to nobody.
func (k *instance) listGroups() []uint32 {
	return slices.DeleteFunc(slices.Clone(k.Groups), func(gid uint32) bool { return k.cfg.UserNamespace && gid >= userns.Size })
}

// inheritedNetwork returns the network namespace in which runc itself is started, or "" if there is
// no need. This spares runc from joining the namespace. For a guest, runc 1.1 enters the user
// namespace first, and is then not allowed to join a network that the worker has made.
func (k *instance) inheritedNetwork() string {
	if k.Join == nil || !k.cfg.UserNamespace {
		return ""
	}
	return k.Join.Path
}

// addUserNamespace gives the container its own range of user ids, and replaces its directories and
// files by mounts that are mapped to those ids. releaseIDs undoes this, even after a failure.
func (k *instance) addUserNamespace(config *specs.Spec) (err error) {
	if k.User.UID >= userns.Size || k.User.GID >= userns.Size {
		return jobfault.Failed("the command cannot run with uid %d and gid %d: this worker's containers have ids up to %d: choose lower ones",
			k.User.UID, k.User.GID, userns.Size-1)
	}
	if k.ids, err = userns.AcquireRange(); err != nil {
		return err
	}
	if err := k.ids.AllowProcAndSys(); err != nil {
		return err
	}
	linux := config.Linux
	linux.Namespaces = append(linux.Namespaces, specs.LinuxNamespace{Type: specs.UserNamespace})
	linux.UIDMappings = []specs.LinuxIDMapping{{HostID: k.ids.First, Size: userns.Size}}
	linux.GIDMappings = linux.UIDMappings
	if _, ok := linux.Sysctl[pingGroups]; ok {
		linux.Sysctl[pingGroups] = fmt.Sprint("0 ", userns.Size-1)
	}
	if config.Root.Path, err = k.mapPath(k.root); err != nil {
		return err
	}
	for i := range config.Mounts {
		switch m := &config.Mounts[i]; {
		case m.Type == "bind":
			m.Source, err = k.mapPath(m.Source)
		case m.Type == "sysfs" && !k.makesNetwork():
			network := ""
			if k.Join != nil {
				network = k.Join.Path
			}
			m.Type = "bind"
			m.Options = append(m.Options, "bind")
			m.Source, err = k.ids.MountSysfs(network)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mapPath returns the path at which the container finds a directory, or a file that was written for it.
func (k *instance) mapPath(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		return k.ids.GiveFile(path)
	}
	if k.remapper != nil {
		mapped, restore, err := k.remapper.Remap(path, k.ids)
		if restore != nil {
			k.restores = append(k.restores, restore)
		}
		if mapped != "" || err != nil {
			return mapped, err
		}
	}
	return k.ids.MapDir(path)
}

// releaseIDs gives back the ids and the directories of a container that has ended.
func (k *instance) releaseIDs() error {
	if k.ids == nil {
		return nil
	}
	err := k.ids.Release()
	for _, restore := range k.restores {
		err = errors.Join(err, restore())
	}
	return err
}
