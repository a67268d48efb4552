package executor

import (
	"os"
	"runtime"

	"github.com/weirbuild/weir/proto/pb"
)

// Program is what an attempt runs on the host, in its checkout.
type Program struct {
	Argv   []string
	Env    []*pb.EnvVar // added to the environment that every program gets
	Dir    string       // relative to the checkout
	Stdin  *os.File     // see supervise.Command; the caller closes both files
	Result *os.File
	// IsOperators is true if the operator has chosen the program, and not the job. If such a program
	// cannot be started, the result is an error instead of a failed build.
	IsOperators bool
}

// TrivialProgram returns a program that does nothing and succeeds.
func TrivialProgram() Program {
	if runtime.GOOS == "windows" {
		return Program{Argv: []string{"cmd", "/c", "exit 0"}}
	}
	return Program{Argv: []string{"true"}}
}
