package supervise

import (
	"cmp"
	"fmt"
	"os"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/process/portrelay"
)

// Main must be the first call in main and in a test's TestMain. It returns at once, unless this process is
// the relay of forwarded ports.
func Main() {
	portrelay.Main()
	mainCalled.Store(true)
}

func listModes() []Mode { return []Mode{JobObject} }

func signalName(syscall.Signal) string { return "" }

// RootDir returns a directory that always exists.
func RootDir() string { return cmp.Or(os.Getenv("SystemRoot"), `C:\Windows`) }

// DefaultPath returns this process's PATH: Windows has no fixed places for programs.
func DefaultPath() string { return os.Getenv("PATH") }

// MachineVariables returns the variables that describe the machine. Without them, programs find neither
// the network nor compilers.
func MachineVariables() (env []string) {
	for _, name := range []string{
		"SystemRoot", "SystemDrive", "windir", "ComSpec", "PATHEXT", "OS", "COMPUTERNAME", "NUMBER_OF_PROCESSORS",
		"PROCESSOR_ARCHITECTURE", "PROCESSOR_IDENTIFIER", "PSModulePath", "ALLUSERSPROFILE", "PUBLIC", "ProgramData",
		"ProgramFiles", "ProgramFiles(x86)", "ProgramW6432", "CommonProgramFiles", "CommonProgramFiles(x86)", "CommonProgramW6432",
	} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// LookupUser refuses every job user: Windows starts a process as another user only with a password.
func LookupUser(name string) (*User, error) {
	return nil, fmt.Errorf("run jobs as %q: on Windows, jobs run as the worker's own account: "+
		"leave --job-user out, and give the service an account with few rights", name)
}

// CheckAccess allows everything: the user is the caller.
func (*User) CheckAccess(string) error { return nil }

// CanWrite reports false. It is used only for Unix sockets.
func (*User) CanWrite(string) bool { return false }
