package command

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd/supervise"
)

// setSystemVariables gives the job the variables that describe the machine, and private directories in
// place of the account's own.
func (a *attempt) setSystemVariables(env *variables) {
	for _, kv := range supervise.MachineVariables() {
		name, value, _ := strings.Cut(kv, "=")
		env.set(name, value)
	}
	env.set("PATH", supervise.DefaultPath())
	env.set("USERNAME", os.Getenv("USERNAME"))
	env.set("USERPROFILE", a.Home())
	env.set("TEMP", a.Tmp())
	env.set("TMP", a.Tmp())
	env.set("APPDATA", filepath.Join(a.Home(), "AppData", "Roaming"))
	env.set("LOCALAPPDATA", filepath.Join(a.Home(), "AppData", "Local"))
	// Keep Visual Studio's tools from sharing server processes among an account's builds. A server
	// would end with the job that started it, and the other jobs that use it would fail.
	env.set("MSBUILDDISABLENODEREUSE", "1")
	// the compiler server of C# and Visual Basic; MSBuild reads this as a property
	env.set("UseSharedCompilation", "false")
	env.set("_MSPDBSRV_ENDPOINT_", rand.Text()) // the server that writes PDB files
}

func defaultShell() []string { return []string{"cmd"} }

// runProgram runs a command within the attempt's limits; see runWithLimits. Windows has no file
// descriptor 3, so a program writes its result to the file that WEIR_OUTPUT names.
func (a *attempt) runProgram(ctx context.Context, c supervise.Command, out io.Writer) (exit supervise.Exit, kill memoryKill, err error) {
	for _, dir := range []string{"Roaming", "Local"} {
		if err := os.MkdirAll(filepath.Join(a.Home(), "AppData", dir), 0o700); err != nil {
			return exit, kill, fmt.Errorf("make the job's home: %w", err)
		}
	}
	result := c.Result
	path := filepath.Join(a.Dir, "output")
	if result == nil {
		return a.runWithLimits(ctx, c, out)
	}
	c.Result = nil
	c.Env = append(c.Env, "WEIR_OUTPUT="+path)
	if exit, kill, err = a.runWithLimits(ctx, c, out); err != nil {
		return exit, kill, err
	}
	written, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return exit, kill, nil
	} else if err == nil {
		defer written.Close()
		_, err = io.Copy(result, written)
	}
	return exit, kill, err
}
