//go:build linux

package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/scheduler"
)

func newServerReset(e *env) *cobra.Command {
	var yes, force, remove bool
	c := &cobra.Command{
		Use: "reset", Short: "Empty a stopped node, so that it copies its data from the others",
		Long: "Empty a stopped node whose data is damaged or outdated. When you start the node again, it joins the cluster and copies " +
			"the data from the other nodes.\n\n" +
			"weir moves the old data into a new directory inside the data directory, or deletes it with --delete. Certificates, keys and " +
			"the configuration stay in place. The command fails if the other nodes do not have a leader: " +
			"this node's data may then be needed.",
		Example: "  weir server reset --config /etc/weir/node.yaml",
		Args:    cobra.NoArgs,
	}
	cfg, load := addOffline(c, "join")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := load(); err != nil {
			return err
		}
		if err := scheduler.CheckReset(*cfg); err != nil {
			return offlineError(err)
		}
		if err := scheduler.MayReset(c.Context(), *cfg); err != nil && !force {
			return &codedError{exitRefused, fmt.Errorf("%w (--force resets the node anyway: data that no other node has is then lost)", err)}
		}
		if err := e.confirm(yes, fmt.Sprintf("Reset the node in %s?", cfg.DataDir)); err != nil {
			return err
		}
		kept, err := scheduler.Reset(*cfg, e.now())
		if err != nil {
			return offlineError(err)
		}
		if remove {
			if err := owndir.RemoveAll(kept); err != nil {
				return errors.Join(errors.New("the node is reset, but its old data is still there"), err)
			}
			e.say("the node is reset: start it, and it copies its data from the other nodes")
			return nil
		}
		e.say("the node is reset: start it, and it copies its data from the other nodes\nThe old data is in %s: delete it once the node is ready.", kept)
		return nil
	}
	c.Flags().BoolVar(&remove, "delete", false, "delete the old data instead of keeping it")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&force, "force", false, "reset the node even if no other node may have its data")
	return c
}
