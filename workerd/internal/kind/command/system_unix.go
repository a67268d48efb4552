//go:build unix

package command

import (
	"context"
	"io"
	"runtime"

	"github.com/weirbuild/weir/workerd/supervise"
)

// TrivialProgram does nothing and succeeds.
var TrivialProgram = []string{"true"}

func (a *attempt) setSystemVariables(env *variables) {
	env.set("PATH", supervise.DefaultPath())
	env.set("SHELL", "/bin/sh")
	env.set("LANG", "C.UTF-8")
	if runtime.GOOS == "darwin" { // which lacks that locale
		env.set("LANG", "en_US.UTF-8")
	}
}

// foldName returns the form in which the system compares the names of variables.
func foldName(name string) string { return name }

// runProgram runs a command within the attempt's limits; see runWithLimits.
func (a *attempt) runProgram(ctx context.Context, c supervise.Command, out io.Writer) (exit supervise.Exit, outOfMemory bool, err error) {
	return a.runWithLimits(ctx, c, out)
}
