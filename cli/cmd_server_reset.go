//go:build linux

package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// newServerReset returns weir server reset. Two checks protect data that no other node may have, and --force
// overrides both: the cluster must be able to do without this node's state, and --delete must not remove the
// only copy of a build log.
func newServerReset(e *cmdenv.Env) *cobra.Command {
	var yes, force, remove bool
	c := &cobra.Command{
		Use: "reset", Short: "Empty a stopped node, so that it copies its data from the others",
		Long: "Empty a stopped node whose data is damaged or outdated. When you start the node again, it joins the cluster and copies " +
			"the data from the other nodes.\n\n" +
			"weir moves the old data into a new directory inside the data directory, or deletes it with --delete. Certificates, keys, " +
			"the configuration and stored files such as artifacts stay in place. The command fails if the other nodes do not have a leader: " +
			"this node's data may then be needed. It counts the build logs that no other node has, and deletes these only with --force.",
		Example: "  weir server reset --config /etc/weir/node.yaml",
		Args:    cobra.NoArgs,
	}
	cfg, load := addOfflineFlags(c, "join")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := load(); err != nil {
			return err
		}
		if err := scheduler.CheckReset(*cfg); err != nil {
			return offlineError(err)
		}
		if err := checkNodeStopped(cfg.DataDir); err != nil {
			return err
		}
		warning, refusal := scheduler.MayReset(c.Context(), *cfg)
		if refusal != nil && !force {
			return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("%w (--force resets the node anyway: "+
				"data that no other node has is then lost)", refusal))
		} else if refusal != nil {
			e.PrintStatus("--force overrides this: %v\n%s", refusal, describeOwnState(scheduler.CountJobs(*cfg)))
		}
		if warning != "" {
			e.PrintStatus("%s", warning)
		}
		risk := describeOnlyCopies(scheduler.CountOnlyCopies(c.Context(), *cfg))
		if risk != "" && remove && !force {
			return cmdenv.WithExitCode(cmdenv.ExitRefused,
				fmt.Errorf("nothing was changed: %s. Start the nodes that are down, and this one if it runs, until 'weir status' "+
					"no longer warns of build logs; or reset without --delete; or give them up with --force", risk))

		} else if risk != "" {
			e.PrintStatus("%s", risk)
		}
		if remove && (risk != "" || refusal != nil) {
			e.PrintStatus("--delete keeps no copy: data that only this node has will be lost permanently")
		}
		if err := e.AskConfirmation(yes, fmt.Sprintf("Reset the node in %s?", cfg.DataDir)); err != nil {
			return err
		}
		next := "start it, and it copies its data from the other nodes"
		if isOnlyNode(*cfg) {
			next = "start it, and " + restoreAdvice
		}
		kept, err := scheduler.Reset(*cfg, e.Now())
		if err != nil {
			return offlineError(err)
		}
		if files := filepath.Join(cfg.DataDir, scheduler.FilesDir); hasEntries(files) {
			e.PrintStatus("artifacts, uploaded directories and caches stay in %s: delete them only if the node leaves this cluster", files)
		}
		if remove {
			if err := owndir.RemoveAll(kept); err != nil {
				return errors.Join(errors.New("the node is reset, but its old data is still there"), err)
			}
			e.PrintStatus("the node is reset: %s", next)
			return nil
		}
		advice := ": delete it once the node is ready."
		if risk != "" {
			advice = ". Do not delete it while you need these build logs: " +
				"docs/operate/recover.md says how to bring them back before you start the node."
		} else if refusal != nil {
			advice = ". Do not delete it before you have seen that the cluster has all its jobs."
		}
		e.PrintStatus("the node is reset: %s\nThe old data is in %s%s", next, kept, advice)
		return nil
	}
	c.Flags().BoolVar(&remove, "delete", false, "delete the old data instead of keeping it")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&force, "force", false, "reset the node even if no other node may have its data or its build logs")
	return c
}

func hasEntries(dir string) bool {
	entries, _ := os.ReadDir(dir) // a missing directory counts as empty
	return len(entries) > 0
}

// checkNodeStopped fails if a process holds the lock of the data directory. It ignores other
// errors, because the reset takes the lock again and reports them.
func checkNodeStopped(dataDir string) error {
	if lock, err := os.Open(filepath.Join(dataDir, "lock")); err == nil {
		defer func() { _ = osfile.UnlockAndClose(lock) }() // nothing was written
		if errors.Is(osfile.TryLockFile(lock), syscall.EWOULDBLOCK) {
			return fmt.Errorf("the node is running: stop it first (another process is using %s)", dataDir)
		}
	}
	return nil
}

// describeOwnState summarizes this node's state, which no other node is known to have.
func describeOwnState(jobs int, last raftnode.LogEnd, err error) string {
	if err != nil {
		return fmt.Sprintf("this node's jobs cannot be counted (%s)", strings.TrimSuffix(err.Error(), ": "+raftnode.ResetHint))
	}
	return fmt.Sprintf("this node has %s, and the cluster's pools, clients and capabilities, up to %v", ui.Count(jobs, "job", "jobs"), last)
}

// describeOnlyCopies returns a warning about the build logs that only this node has, or "" if there
// are none.
func describeOnlyCopies(only scheduler.OnlyCopies, err error) string {
	switch {
	case err != nil:
		return fmt.Sprintf("this node may have the only copies of some build logs (%v)", err)
	case only.Logs > 0:
		return fmt.Sprintf("this node has the only copies of some build logs (%d, with %s), according to the nodes that answer",
			only.Logs, ui.Size(only.Bytes))
	}
	return ""
}

// restoreAdvice tells the operator of a single-node cluster how to get the data back.
const restoreAdvice = "restore a backup with 'weir snapshot restore FILE --other-cluster', as docs/operate/backup.md describes"

// isOnlyNode reports whether the configuration and data of a stopped node mention no other node.
func isOnlyNode(cfg scheduler.Config) bool {
	return len(cfg.Join) == 0 && len(raftnode.StoredAddresses(cfg.DataDir)) == 0 && cfg.BootstrapExpect <= 1
}

// adviseOnlyNode rewrites an error for a single-node cluster: it replaces the advice to copy data
// from other nodes with the advice to restore a backup.
func adviseOnlyNode(cfg scheduler.Config, err error) error {
	if err == nil || !isOnlyNode(cfg) {
		return err
	}
	problem, found := strings.CutSuffix(err.Error(), raftnode.ResetHint)
	if !found {
		return err
	}
	return cmdenv.WithExitCode(cmdenv.ExitCode(err), errors.New(problem+"run 'weir server reset --force', start the node, and "+restoreAdvice))
}
