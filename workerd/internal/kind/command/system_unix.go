//go:build unix

package command

import (
	"context"
	"io"
	"runtime"

	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/workerd/supervise"
)

func (a *attempt) setSystemVariables(env *variables) {
	env.set("PATH", supervise.DefaultPath())
	env.set("SHELL", "/bin/sh")
	env.set("LANG", "C.UTF-8")
	if runtime.GOOS == "darwin" { // macOS has no locale C.UTF-8.
		env.set("LANG", "en_US.UTF-8")
	}
}

func defaultShell() []string { return shellcmd.Unix() }

// runProgram runs a command within the attempt's limits; see runWithLimits.
func (a *attempt) runProgram(ctx context.Context, c supervise.Command, out io.Writer) (exit supervise.Exit, kill memoryKill, err error) {
	return a.runWithLimits(ctx, c, out)
}
