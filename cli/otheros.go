//go:build !linux

package cli

import (
	"runtime"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

const startHere = "This program has the worker, and the commands for users and operators. Nodes need Linux."

// needsLinux returns a placeholder for a command that works only on Linux. The help does not list
// it, and running it says that it needs Linux.
func needsLinux(use string) *cobra.Command {
	return &cobra.Command{
		Use:                use,
		Hidden:             true,
		DisableFlagParsing: true,
		RunE:               func(c *cobra.Command, _ []string) error { return linuxOnly(c) },
	}
}

func linuxOnly(c *cobra.Command) error {
	return cmdenv.UsageError("%s needs Linux; for the commands available on %s, see `weir --help`", c.CommandPath(), runtime.GOOS)
}

func newServer(*cmdenv.Env) *cobra.Command        { return needsLinux("server") }
func newHealth(*cmdenv.Env) *cobra.Command        { return needsLinux("health") }
func newDev(*cmdenv.Env) *cobra.Command           { return needsLinux("dev") }
func newBench(*cmdenv.Env) *cobra.Command         { return needsLinux("bench") }
func newSetupLogins(*cmdenv.Env) *cobra.Command   { return needsLinux("logins") }
func newSetupRemote(*cmdenv.Env) *cobra.Command   { return needsLinux("remote") }
func newSetupApply(*cmdenv.Env) *cobra.Command    { return needsLinux("apply") }
func newOClusterServe(*cmdenv.Env) *cobra.Command { return needsLinux("serve") }
func newOBuilderBuild(*cmdenv.Env) *cobra.Command { return needsLinux("build") }

// figuresSchema returns an empty schema. It describes the output of weir bench, which needs Linux.
func figuresSchema() (*jsonschema.Schema, error) { return &jsonschema.Schema{}, nil }
