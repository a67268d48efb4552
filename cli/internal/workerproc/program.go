package workerproc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// program holds everything needed to restart this process.
type program struct {
	path      string
	args, env []string
}

// ThisProgram records this process's path, arguments and environment, for a restart. Call it before
// secrets are removed from the environment, and before an update replaces the binary's file.
func ThisProgram() (program, error) {
	path, err := exec.LookPath(os.Args[0]) // do not resolve symbolic links: an update may change their targets
	if runtime.GOOS == "windows" {         // on Windows, os.Args[0] need not be a path or be in PATH
		path, err = os.Executable()
	}
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return program{}, fmt.Errorf("find this program, to restart it after updates: %w", err)
	}
	return program{path, os.Args, os.Environ()}, nil
}

// Service is a Windows service that runs a worker.
type Service struct {
	Name   string
	Config string // the worker's configuration file
	Log    string // path of the log file
}
