//go:build unix

package supervise

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// launchCommand starts the command in its own process group, with the files of its start order. If
// the command has a terminal but no session of its own, the terminal permanently becomes this
// process's controlling terminal. The command then runs in the foreground, as under a shell.
func launchCommand(c startOrder, files []int, hasOwnSession bool) (pid int, outputs outputFiles, err error) {
	if info, err := os.Stat(c.Dir); err != nil || !info.IsDir() {
		return 0, nil, fmt.Errorf("working directory %s: %w", c.Dir, cmp.Or(err, error(syscall.ENOTDIR)))
	}
	all := c.arrangeFiles(files)
	attr := syscall.SysProcAttr{Setsid: hasOwnSession, Setpgid: !hasOwnSession, Credential: c.User}
	if c.HasTerminal {
		terminal, err := openTerminal(c, files[0])
		if err != nil {
			return 0, nil, fmt.Errorf("make a terminal: %w", err)
		}
		defer terminal.Close()
		all[0] = terminal.Fd()
		all[1] = terminal.Fd()
		all[2] = terminal.Fd()
		attr.Setctty = hasOwnSession
		if !hasOwnSession {
			attr.Foreground = true
			attr.Ctty = int(terminal.Fd())
			if err := unix.IoctlSetInt(attr.Ctty, unix.TIOCSCTTY, 0); err != nil {
				return 0, nil, fmt.Errorf("take the terminal: %w", err)
			}
		}
	}
	fork := func(c startOrder, path string) (int, error) {
		return c.forkInCgroup(path, &syscall.ProcAttr{Dir: c.Dir, Env: c.Env, Files: all, Sys: killWithParent(new(attr))})
	}
	pid, err = c.startFirstRunnable(func(path string) (int, error) {
		pid, err := fork(c, path)
		if errors.Is(err, syscall.ENOEXEC) && isPlainScript(path) {
			viaShell := c
			viaShell.Argv = append([]string{"/bin/sh", path}, c.Argv[1:]...)
			return fork(viaShell, "/bin/sh")
		}
		return pid, err
	})
	if err == nil && c.AwaitsLeftovers {
		outputs = holdOutputs(all[1], all[2])
	}
	return pid, outputs, err
}

// isPlainScript reports whether a file is text without a #! line, which shells and execvp give to /bin/sh. An empty
// file does not count: it is more likely a damaged program, and would succeed.
func isPlainScript(path string) bool {
	// O_NONBLOCK: a running job may have put a named pipe there
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer file.Close()
	head := make([]byte, 256)
	n, _ := file.ReadAt(head, 0)
	return n > 0 && !bytes.Contains(head[:n], []byte{0}) && !bytes.HasPrefix(head, []byte("#!"))
}

// arrangeFiles returns the command's file descriptors, from 0.
func (o startOrder) arrangeFiles(files []int) []uintptr {
	next := func() uintptr {
		fd := files[0]
		files = files[1:]
		return uintptr(fd)
	}
	out := next()
	all := []uintptr{0, out, out} // our own input is /dev/null
	if o.Stdin {
		all[0] = next()
	}
	if o.Stderr {
		all[2] = next()
	}
	if o.Result {
		all = append(all, next())
	}
	return all
}

// startFirstRunnable starts the first program in PATH that the command's user can run. A program
// that only the supervisor's user can reach must not hide a later one.
func (o startOrder) startFirstRunnable(fork func(path string) (pid int, err error)) (pid int, err error) {
	paths, fault := o.lookPath()
	for _, path := range paths {
		pid, err := fork(path)
		if err == nil {
			return pid, nil
		}
		fault = o.classifyStartError(err)
		if !errors.Is(err, syscall.EACCES) && !errors.Is(err, syscall.ENOENT) {
			break
		}
	}
	return 0, fault
}

func (o startOrder) classifyStartError(err error) error {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.ENOMEM):
		return fmt.Errorf("start %q: %w; the job or this machine is short of processes or memory", o.Argv[0], err)
	case errors.Is(err, syscall.ENOENT):
		return o.startError(syscall.ENOENT, "its interpreter is not installed")
	case errors.Is(err, syscall.E2BIG):
		return o.startError(syscall.E2BIG, "its arguments and environment are too long")
	case isErrno:
		return o.startError(errno, errno.Error())
	}
	return err
}

func (o startOrder) startError(errno syscall.Errno, why string) error {
	return &StartError{Argv0: o.Argv[0], Errno: errno, Why: why}
}

// lookPath finds programs as a shell would, but with the command's own PATH and
// directory. If there is none, fault says why.
func (o startOrder) lookPath() (paths []string, fault error) {
	name := o.Argv[0]
	if strings.Contains(name, "/") {
		path, err := o.checkExecutable(name)
		if err != nil {
			return nil, err
		}
		return []string{path}, nil
	}
	fault = o.startError(syscall.ENOENT, "command not found")
	for _, dir := range filepath.SplitList(lookUpEnv(o.Env, "PATH")) {
		path, err := o.checkExecutable(filepath.Join(dir, name))
		switch {
		case err == nil:
			paths = append(paths, path)
		case !errors.Is(err, syscall.ENOENT):
			fault = err
		}
	}
	return paths, fault
}

func (o startOrder) checkExecutable(path string) (string, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(o.Dir, path)
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return "", o.startError(syscall.ENOENT, "no such file")
	case err != nil:
		return "", o.startError(syscall.EACCES, err.Error())
	case info.IsDir():
		return "", o.startError(syscall.EACCES, "is a directory")
	case info.Mode()&0o111 == 0:
		return "", o.startError(syscall.EACCES, "permission denied: it is not executable")
	}
	return path, nil
}
