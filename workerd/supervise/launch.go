package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/workerd/cgroup"
)

// launch starts the command in its own session, with its input, output and result files.
func launch(c start, files []int) (pid int, err error) {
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
	return c.first(func(path string) (int, error) {
		return c.fork(path, &syscall.ProcAttr{
			Dir:   c.Dir,
			Env:   c.Env,
			Files: all,
			Sys:   &syscall.SysProcAttr{Setsid: true, Credential: c.User, Pdeathsig: syscall.SIGKILL},
		})
	})
}

// first starts the first program in PATH that the command's user can run. One that only
// the caller can reach must not hide a later one.
func (c start) first(fork func(path string) (pid int, err error)) (pid int, err error) {
	paths, fault := c.lookPath()
	for _, path := range paths {
		pid, err := fork(path)
		if err == nil {
			return pid, nil
		}
		fault = c.explain(err)
		if !errors.Is(err, syscall.EACCES) && !errors.Is(err, syscall.ENOENT) {
			break
		}
	}
	return 0, fault
}

func (c start) explain(err error) error {
	var errno syscall.Errno
	switch {
	case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.ENOMEM):
		return fmt.Errorf("start %q: %w; this machine is short of processes or memory", c.Argv[0], err)
	case errors.Is(err, syscall.ENOENT):
		return c.fault(syscall.ENOENT, "its interpreter is not installed")
	case errors.Is(err, syscall.E2BIG):
		return c.fault(syscall.E2BIG, "its arguments and environment are too long")
	case errors.As(err, &errno):
		return c.fault(errno, errno.Error())
	}
	return err
}

// fork starts the command, in its cgroup.
func (c start) fork(path string, attr *syscall.ProcAttr) (pid int, err error) {
	fork := func() (int, error) { return syscall.ForkExec(path, c.Argv, attr) }
	if c.Group == "" {
		return fork()
	}
	return cgroup.Here().Start(c.Group, attr.Sys, fork)
}

func (c start) fault(errno syscall.Errno, why string) error {
	return &StartError{Argv0: c.Argv[0], Errno: errno, Why: why}
}

// lookPath finds programs as a shell would, but with the command's own PATH and
// directory. If there is none, fault says why.
func (c start) lookPath() (paths []string, fault error) {
	name := c.Argv[0]
	if strings.Contains(name, "/") {
		path, err := c.executable(name)
		if err != nil {
			return nil, err
		}
		return []string{path}, nil
	}
	fault = c.fault(syscall.ENOENT, "command not found")
	for _, dir := range filepath.SplitList(variable(c.Env, "PATH")) {
		path, err := c.executable(filepath.Join(dir, name))
		switch {
		case err == nil:
			paths = append(paths, path)
		case !errors.Is(err, syscall.ENOENT):
			fault = err
		}
	}
	return paths, fault
}

func (c start) executable(path string) (string, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(c.Dir, path)
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return "", c.fault(syscall.ENOENT, "no such file")
	case err != nil:
		return "", c.fault(syscall.EACCES, err.Error())
	case info.IsDir():
		return "", c.fault(syscall.EACCES, "is a directory")
	case info.Mode()&0o111 == 0:
		return "", c.fault(syscall.EACCES, "permission denied: it is not executable")
	}
	return path, nil
}

// variable returns the last value of a variable in env.
func variable(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}
