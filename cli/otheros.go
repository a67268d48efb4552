//go:build !linux

package cli

import (
	"runtime"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/spf13/cobra"
)

const startHere = "This program has the commands for users and operators. Nodes and workers need Linux."

// needsLinux stands in for a command on other systems. Help does not list it; running it
// explains why.
func needsLinux(use string) *cobra.Command {
	return &cobra.Command{Use: use, Hidden: true, DisableFlagParsing: true, RunE: func(c *cobra.Command, _ []string) error { return linuxOnly(c) }}
}

func linuxOnly(c *cobra.Command) error {
	return usageError("%s needs Linux; for the commands available on %s, see `weir --help`", c.CommandPath(), runtime.GOOS)
}

func newServer(*env) *cobra.Command        { return needsLinux("server") }
func newHealth(*env) *cobra.Command        { return needsLinux("health") }
func newDev(*env) *cobra.Command           { return needsLinux("dev") }
func newBench(*env) *cobra.Command         { return needsLinux("bench") }
func newOClusterServe(*env) *cobra.Command { return needsLinux("serve") }
func newOBuilderBuild(*env) *cobra.Command { return needsLinux("build") }

// figuresSchema is unused here: only weir bench prints figures.
func figuresSchema() (*jsonschema.Schema, error) { return &jsonschema.Schema{}, nil }

// newWorker has only the commands that manage workers.
func newWorker(e *env) *cobra.Command {
	c := &cobra.Command{
		Use: "worker", Short: "List, show, pause, drain and update workers",
		Long: "List, show, pause, drain and update workers. The workers themselves need Linux.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.SetFlagErrorFunc(func(called *cobra.Command, err error) error {
		if called == c { // with the flags of the daemon
			return linuxOnly(c)
		}
		return c.Root().FlagErrorFunc()(called, err)
	})
	c.AddCommand(needsLinux("check"))
	c.AddCommand(workerCommands(e)...)
	return c
}

// withUsualUmask changes nothing: builds run on Linux only.
func withUsualUmask(c *cobra.Command) *cobra.Command { return c }
