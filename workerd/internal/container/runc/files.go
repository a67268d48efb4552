//go:build linux

package runc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/runc/pidone"
)

// ownHosts is the /etc/hosts of a container with its own network.
const ownHosts = "127.0.0.1 localhost " + container.Hostname + "\n::1 localhost ip6-localhost ip6-loopback\n"

// writeFiles writes the files that replace the image's in the container. They are private copies: the
// container may change those in /etc, and no result keeps the changes.
func (inst *instance) writeFiles() error {
	hosts := []byte(ownHosts)
	var errs []error
	if inst.Join != nil {
		hosts = append(hosts, inst.Join.Hosts...)
		if inst.Join.Resolver != "" {
			errs = append(errs, inst.writeFile("/etc/resolv.conf", []byte(inst.Join.Resolver), 0o644))
		}
	} else if inst.usesHostNetwork() {
		machine, err := os.ReadFile("/etc/hosts")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		hosts = fmt.Appendf(nil, "%s\n%s", machine, ownHosts)
		if resolver, err := os.ReadFile("/etc/resolv.conf"); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err, inst.writeFile("/etc/resolv.conf", resolver, 0o644))
		}
	}
	if inst.ServeGuests != nil {
		errs = append(errs, inst.mountOwnProgramDir())
	}
	if pidone.Available() {
		errs = append(errs, inst.writeFile(initPath, pidone.Program(inst.programPaths(), inst.awaitsLeftovers()), 0o755, "ro"))
	}
	return errors.Join(append(errs, inst.writeFile("/etc/hosts", hosts, 0o644))...)
}

// writeFile writes a file to the bundle, with this mode whatever the umask, and mounts it.
func (inst *instance) writeFile(target string, content []byte, mode fs.FileMode, options ...string) error {
	file := filepath.Join(inst.bundle, filepath.Base(target))
	inst.files = append(inst.files, mountEntry("bind", file, target, append(options, "bind", "rprivate")...))
	syscall.ForkLock.RLock() // a concurrent fork would keep the program open for writing, so it could not be run
	defer syscall.ForkLock.RUnlock()
	return errors.Join(os.WriteFile(file, content, 0o600), os.Chmod(file, mode))
}
