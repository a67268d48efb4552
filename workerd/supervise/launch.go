//go:build unix

package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// launchCommand starts the command in its own process group, with its input, output and result files.
func launchCommand(m Mode, c startOrder, files []int) (pid int, err error) {
	if info, err := os.Stat(c.Dir); err != nil || !info.IsDir() {
		return 0, fmt.Errorf("working directory %s: %w", c.Dir, cmp.Or(err, error(syscall.ENOTDIR)))
	}
	out, in := uintptr(files[0]), uintptr(0) // ours is /dev/null
	more := files[1:]
	if c.Stdin {
		in, more = uintptr(more[0]), more[1:]
	}
	all := []uintptr{in, out, out}
	if c.Result {
		all = append(all, uintptr(more[0]))
	}
	return c.startFirstRunnable(func(path string) (int, error) {
		return c.forkInCgroup(path, &syscall.ProcAttr{
			Dir:   c.Dir,
			Env:   c.Env,
			Files: all,
			Sys:   killWithParent(&syscall.SysProcAttr{Setsid: m != ProcessGroup, Setpgid: m == ProcessGroup, Credential: c.User}),
		})
	})
}

// startFirstRunnable starts the first program in PATH that the command's user can run. One that only
// the caller can reach must not hide a later one.
func (c startOrder) startFirstRunnable(fork func(path string) (pid int, err error)) (pid int, err error) {
	paths, fault := c.lookPath()
	for _, path := range paths {
		pid, err := fork(path)
		if err == nil {
			return pid, nil
		}
		fault = c.classifyStartError(err)
		if !errors.Is(err, syscall.EACCES) && !errors.Is(err, syscall.ENOENT) {
			break
		}
	}
	return 0, fault
}

func (c startOrder) classifyStartError(err error) error {
	var errno syscall.Errno
	switch {
	case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.ENOMEM):
		return fmt.Errorf("start %q: %w; this machine is short of processes or memory", c.Argv[0], err)
	case errors.Is(err, syscall.ENOENT):
		return c.startError(syscall.ENOENT, "its interpreter is not installed")
	case errors.Is(err, syscall.E2BIG):
		return c.startError(syscall.E2BIG, "its arguments and environment are too long")
	case errors.As(err, &errno):
		return c.startError(errno, errno.Error())
	}
	return err
}

func (c startOrder) startError(errno syscall.Errno, why string) error {
	return &StartError{Argv0: c.Argv[0], Errno: errno, Why: why}
}

// lookPath finds programs as a shell would, but with the command's own PATH and
// directory. If there is none, fault says why.
func (c startOrder) lookPath() (paths []string, fault error) {
	name := c.Argv[0]
	if strings.Contains(name, "/") {
		path, err := c.checkExecutable(name)
		if err != nil {
			return nil, err
		}
		return []string{path}, nil
	}
	fault = c.startError(syscall.ENOENT, "command not found")
	for _, dir := range filepath.SplitList(lookUpEnv(c.Env, "PATH")) {
		path, err := c.checkExecutable(filepath.Join(dir, name))
		switch {
		case err == nil:
			paths = append(paths, path)
		case !errors.Is(err, syscall.ENOENT):
			fault = err
		}
	}
	return paths, fault
}

func (c startOrder) checkExecutable(path string) (string, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(c.Dir, path)
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return "", c.startError(syscall.ENOENT, "no such file")
	case err != nil:
		return "", c.startError(syscall.EACCES, err.Error())
	case info.IsDir():
		return "", c.startError(syscall.EACCES, "is a directory")
	case info.Mode()&0o111 == 0:
		return "", c.startError(syscall.EACCES, "permission denied: it is not executable")
	}
	return path, nil
}
