package machine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/supervise"
)

// ownProgram is a script that writes and runs a program in the directory that is open as its file
// descriptor 3. It gets a descriptor because the job user may not be able to reach that directory
// by its path.
const ownProgram = `p=/proc/self/fd/3/program; printf '#!/bin/sh\n' >$p && chmod +x $p && $p`

func (c *checker) checkPrograms(ctx context.Context) Part {
	return CheckPrograms(ctx, cmp.Or(c.WorkDir, filepath.Clean(c.Dir)+"-work"), c.JobUser)
}

// CheckPrograms checks that jobs can run their own programs, such as ./configure. It runs a program
// from a new directory in workDir or, if that is missing, in its nearest existing parent. Root does
// so as the job user, if that exists.
func CheckPrograms(ctx context.Context, workDir, jobUser string) Part {
	// Use the name of a trash directory, so that a worker deletes it if the check is killed.
	dir, err := makeScratchDir(workDir, ".weir-trash-")
	if err != nil {
		return Part{Name: "programs", Says: err.Error(), Fix: "choose a work directory that this user can create, or run the worker as root"}
	}
	defer func() { _ = os.RemoveAll(dir) }()
	err = runOwnProgram(ctx, dir, jobUser)
	if err == nil {
		return okPart("programs", "jobs can run their own in %s", workDir)
	}
	var disk unix.Statfs_t
	if unix.Statfs(dir, &disk) == nil && disk.Flags&unix.ST_NOEXEC != 0 {
		return Part{Name: "programs", Says: fmt.Sprintf("jobs cannot run their own programs, "+
			"because %s is on a disk that is mounted noexec", workDir),
			Fix: "mount it with exec, also in /etc/fstab, or mount another disk there"}
	}
	return Part{Name: "programs", Says: fmt.Sprintf("jobs cannot run their own programs in %s: %v", workDir, err),
		Fix: "allow that in the machine's security policy, or choose another work directory"}
}

func runOwnProgram(ctx context.Context, path, jobUser string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	c := exec.CommandContext(ctx, "/bin/sh", "-c", ownProgram)
	c.ExtraFiles = []*os.File{dir}
	c.Env = []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}
	if user, err := supervise.LookupUser(jobUser); err == nil && os.Geteuid() == 0 {
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user.UID, Gid: user.GID}}
		if err := dir.Chown(int(user.UID), int(user.GID)); err != nil {
			return err
		}
	}
	output, err := c.CombinedOutput()
	if err != nil && len(output) > 0 {
		return errors.New(string(bytes.TrimSpace(output)))
	}
	return err
}
