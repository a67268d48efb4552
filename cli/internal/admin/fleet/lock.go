package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

// lockNodes takes the upgrade lock on each node that was found. That keeps out a weir setup that
// runs from a copy of the cluster directory: two runs could each be allowed by weir raft may-stop to stop a
// different node. All runs lock the nodes in the same order, to avoid deadlock.
func (mt *maintenance) lockNodes(ctx context.Context) error {
	nodes := slices.DeleteFunc(slices.Clone(mt.machines), func(m *memberMachine) bool { return m.node == nil })
	slices.SortFunc(nodes, func(a, b *memberMachine) int { return cmp.Compare(a.node.Name, b.node.Name) })
	for _, m := range nodes {
		if err := mt.awaitLock(ctx, m); err != nil {
			return cmdenv.UsageError("%w\nNothing has been changed", m.describeError(err))
		}
	}
	return nil
}

// awaitLock takes a machine's upgrade lock, waiting up to mt.Wait for it. The holder may be the
// remote shell of an interrupted run, which finishes its current step before it exits.
func (mt *maintenance) awaitLock(ctx context.Context, m *memberMachine) error {
	deadline := time.Now().Add(mt.Wait)
	hasTold := false
	return cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
		holder, err := m.remote.TryUpgradeLock()
		switch {
		case err != nil || holder == "":
			return true, err
		case time.Now().After(deadline):
			return true, fmt.Errorf("another `weir setup` is at work there: let it finish\n"+
				"If it has lost its connection, end its shell there with `sudo kill %s`", holder)
		case !hasTold:
			mt.PrintWrapped("waiting for another `weir setup` to leave %s", m.login)
			hasTold = true
		}
		return false, nil
	})
}
