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
func (k *instance) writeFiles() error {
	hosts := []byte(ownHosts)
	var errs []error
	if k.Join != nil {
		hosts = append(hosts, k.Join.Hosts...)
		if k.Join.Resolver != "" {
			errs = append(errs, k.writeFile("/etc/resolv.conf", []byte(k.Join.Resolver), 0o644))
		}
	} else if k.usesHostNetwork() {
		machine, err := os.ReadFile("/etc/hosts")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		hosts = fmt.Appendf(nil, "%s\n%s", machine, ownHosts)
		if resolver, err := os.ReadFile("/etc/resolv.conf"); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err, k.writeFile("/etc/resolv.conf", resolver, 0o644))
		}
	}
	if k.ServeGuests != nil {
		errs = append(errs, k.mountOwnProgramDir())
	}
	if pidone.Available() {
		errs = append(errs, k.writeFile(initPath, pidone.Program(k.programPaths(), k.awaitsLeftovers()), 0o755, "ro"))
	}
	return errors.Join(append(errs, k.writeFile("/etc/hosts", hosts, 0o644))...)
}

// writeFile writes a file to the bundle, with this mode whatever the umask, and mounts it.
func (k *instance) writeFile(target string, content []byte, mode fs.FileMode, options ...string) error {
	file := filepath.Join(k.bundle, filepath.Base(target))
	k.files = append(k.files, mountEntry("bind", file, target, append(options, "bind", "rprivate")...))
	syscall.ForkLock.RLock() // a concurrent fork would keep the program open for writing, so it could not be run
	defer syscall.ForkLock.RUnlock()
	return errors.Join(os.WriteFile(file, content, 0o600), os.Chmod(file, mode))
}
