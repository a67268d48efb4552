package setup

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// RunLikeProcess runs this program with the user, variables and directory of another process. Its arguments are
// the given ones, followed by those of that process.
func RunLikeProcess(ctx context.Context, pid int, stdout io.Writer, arguments ...string) error {
	dir := fmt.Sprint("/proc/", pid)
	commandLine, err := readProcessList(dir + "/cmdline")
	if err != nil {
		return err
	}
	variables, err := readProcessList(dir + "/environ")
	if err != nil {
		return err
	}
	// The directory has the process's user even if the process is not dumpable, unlike the files in it.
	var owner syscall.Stat_t
	if err := syscall.Stat(dir, &owner); err != nil {
		return err
	}
	workDir, err := os.Readlink(dir + "/cwd")
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, self, append(arguments, commandLine[1:]...)...)
	c.Env = variables
	c.Dir = workDir
	c.Stdout = stdout
	c.Stderr = os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	return c.Run()
}

// readProcessList reads a file of /proc whose items end with a zero byte. It returns at least one item.
func readProcessList(file string) ([]string, error) {
	text, err := os.ReadFile(file)
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00"), err
}
