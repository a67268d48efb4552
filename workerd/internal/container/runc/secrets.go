//go:build linux

package runc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// tmpfsDir is a directory in memory.
type tmpfsDir struct{ dir string }

// mountTmpfs mounts the directory, and replaces one that an earlier process left.
func mountTmpfs(dir string) (*tmpfsDir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	for unix.Unmount(dir, unix.MNT_DETACH) == nil {
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	err := unix.Mount("tmpfs", dir, "tmpfs", flags, "mode=0700,size=64m,noswap")
	if errors.Is(err, unix.EINVAL) { // Linux before 6.4 does not know the option noswap.
		err = unix.Mount("tmpfs", dir, "tmpfs", flags, "mode=0700,size=64m")
	}
	if err != nil {
		return nil, &fs.PathError{Op: "mount tmpfs", Path: dir, Err: err}
	}
	return &tmpfsDir{dir}, nil
}

func (d *tmpfsDir) close() error {
	if err := unix.Unmount(d.dir, unix.MNT_DETACH); err != nil {
		return &fs.PathError{Op: "unmount", Path: d.dir, Err: err}
	}
	return os.Remove(d.dir)
}

// writeSecrets writes each secret to a file that only the command's user can read.
func (inst *instance) writeSecrets() error {
	if err := os.Mkdir(inst.secrets, 0o700); err != nil {
		return err
	}
	for i, s := range inst.Secrets {
		file := filepath.Join(inst.secrets, strconv.Itoa(i))
		if err := os.WriteFile(file, s.Value, 0o400); err != nil {
			return fmt.Errorf("write secret for %s: %w", s.Target, err)
		}
		if err := os.Chown(file, int(inst.User.UID), int(inst.User.GID)); err != nil {
			return err
		}
	}
	return nil
}

// addSecretEnv returns env with the command's secret variables, which replace those of the same names.
func (inst *instance) addSecretEnv(env []string) []string {
	env = slices.Clone(env)
	for _, secret := range inst.SecretEnv {
		name, _, _ := strings.Cut(secret, "=")
		env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, name+"=") })
	}
	return append(env, inst.SecretEnv...)
}

// writeConfig writes the runtime's configuration. With secret variables it stays in memory, and the bundle has a link to it.
func (inst *instance) writeConfig(config []byte) error {
	file := filepath.Join(inst.bundle, "config.json")
	if len(inst.SecretEnv) == 0 {
		return os.WriteFile(file, config, 0o600)
	}
	inMemory := filepath.Join(inst.secrets, "config.json")
	return errors.Join(os.WriteFile(inMemory, config, 0o600), os.Symlink(inMemory, file))
}
