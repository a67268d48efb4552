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
	return container.Isolation{
		UserNamespace: p.UserNamespace,
		Seccomp:       p.Seccomp,
		ForbidNesting: p.Seccomp && p.ForbidNesting,
		GVisor:        s.gvisor,
	}
}

// listGroups returns the command's supplementary groups. In a user namespace, it drops ids of
// userns.Size and above. They would give no rights, since their files appear to belong to nobody.
func (inst *instance) listGroups() []uint32 {
	return slices.DeleteFunc(slices.Clone(inst.Groups), func(gid uint32) bool { return inst.cfg.UserNamespace && gid >= userns.Size })
}

// inheritedNetwork returns the network namespace in which runc itself is started, or "" if there is
// no need. This spares runc from joining the namespace. For a guest, runc 1.1 enters the user
// namespace first, and is then not allowed to join a network that the worker has made.
func (inst *instance) inheritedNetwork() string {
	if inst.Join == nil || !inst.cfg.UserNamespace {
		return ""
	}
	return inst.Join.Path
}

// addUserNamespace gives the container its own range of user ids, and replaces its directories and
// files by mounts that are mapped to those ids. releaseIDs undoes this, even after a failure.
func (inst *instance) addUserNamespace(config *specs.Spec) (err error) {
	if inst.User.UID >= userns.Size || inst.User.GID >= userns.Size {
		return jobfault.Failed("the command cannot run with uid %d and gid %d: this worker's containers have ids up to %d: choose lower ones",
			inst.User.UID, inst.User.GID, userns.Size-1)
	}
	if inst.ids, err = userns.AcquireRange(); err != nil {
		return err
	}
	if err := inst.ids.AllowProcAndSys(); err != nil {
		return err
	}
	linux := config.Linux
	linux.Namespaces = append(linux.Namespaces, specs.LinuxNamespace{Type: specs.UserNamespace})
	linux.UIDMappings = []specs.LinuxIDMapping{{HostID: inst.ids.First, Size: userns.Size}}
	linux.GIDMappings = linux.UIDMappings
	if _, ok := linux.Sysctl[pingGroups]; ok {
		linux.Sysctl[pingGroups] = fmt.Sprint("0 ", userns.Size-1)
	}
	if config.Root.Path, err = inst.mapPath(inst.root); err != nil {
		return err
	}
	for i := range config.Mounts {
		switch m := &config.Mounts[i]; {
		case m.Type == "bind" && inst.isOperators(m.Source):
			m.Source, err = inst.ids.ShowReadOnly(m.Source)
		case m.Type == "bind":
			m.Source, err = inst.mapPath(m.Source)
		case m.Type == "sysfs" && !inst.makesNetwork():
			network := ""
			if inst.Join != nil {
				network = inst.Join.Path
			}
			m.Type = "bind"
			m.Options = append(m.Options, "bind")
			m.Source, err = inst.ids.MountSysfs(network)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (inst *instance) isOperators(source string) bool {
	return slices.ContainsFunc(inst.Binds, func(b container.Bind) bool { return b.IsOperators && b.Source == source })
}

// mapPath returns the path at which the container finds a directory, or a file that was written for it.
func (inst *instance) mapPath(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		return inst.ids.GiveFile(path)
	}
	if inst.remapper != nil {
		mapped, restore, err := inst.remapper.Remap(path, inst.ids)
		if restore != nil {
			inst.restores = append(inst.restores, restore)
		}
		if mapped != "" || err != nil {
			return mapped, err
		}
	}
	return inst.ids.MapDir(path)
}

// releaseIDs gives back the ids and the directories of a container that has ended.
func (inst *instance) releaseIDs() error {
	if inst.ids == nil {
		return nil
	}
	err := inst.ids.Release()
	for _, restore := range inst.restores {
		err = errors.Join(err, restore())
	}
	return err
}
