//go:build linux

package cli

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// addOfflineFlags adds a node's configuration flags to a command that works on a stopped node. The
// help shows only the flags in needs and the basic ones. The others are accepted too, because the
// node's configuration file may set them.
//
// load reads the configuration. If the command runs as root, load then switches to the user who
// owns the node's data, so that the node can read what the command writes.
func addOfflineFlags(c *cobra.Command, needs ...string) (cfg *scheduler.Config, load func() error) {
	own := scheduler.Default()
	own.Version, own.Revision = Version, buildRevision()
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.SortFlags = false
	cmdline.AddConfigFlag(fs)
	own.AddFlags(fs)
	fs.VisitAll(func(f *pflag.Flag) {
		f.Hidden = !slices.Contains(append(needs, cmdline.ConfigFlag, "data-dir", "tls-dir"), f.Name)
	})
	c.Flags().AddFlagSet(fs)
	return &own, func() error {
		if err := cmdline.LoadSettings(fs, os.Environ()); err != nil {
			return cmdenv.UsageError("%w", err)
		}
		if err := setup.CheckNodeArchitecture(); err != nil {
			return cmdenv.UsageError("%w", err)
		}
		if own.DataDir == "" {
			return cmdenv.UsageError("--data-dir is missing: give the node's --config file, or its data directory")
		}
		return actAsOwner(own.DataDir)
	}
}

func actAsOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return cmdenv.UsageError("--data-dir: %w", err)
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 || owner.Uid == 0 {
		return nil
	}
	err = errors.Join(syscall.Setgroups(nil), syscall.Setgid(int(owner.Gid)), syscall.Setuid(int(owner.Uid)))
	if err != nil {
		return fmt.Errorf("act as the owner of %s: %w", dir, err)
	}
	return nil
}

// offlineError gives configuration errors the exit code for invalid usage.
func offlineError(err error) error {
	if _, wrong := errors.AsType[*raftnode.ConfigError](err); wrong {
		return cmdenv.WithExitCode(cmdenv.ExitUsage, err)
	}
	return err
}
