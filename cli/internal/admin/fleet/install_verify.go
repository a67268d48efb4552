package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// testCluster checks that the named workers have connected to the cluster. They have already passed
// their self-tests. It then runs a test build as a client, unless the build would have to wait.
func (in *installer) testCluster(ctx context.Context, f finisher, admin *client.Client) error {
	if in.restoration != nil {
		in.awaitReturningWorker(ctx, f, admin)
	}
	workers, err := in.awaitNamedWorkers(ctx, f, admin)
	if err != nil {
		return err
	}
	if len(in.Workers) == 0 && !slices.ContainsFunc(workers, func(w *pb.Worker) bool { return w.Connected }) {
		advice := " Add one with --worker."
		if in.restoration != nil && len(workers) > 0 {
			advice = "\nWorkers that run reconnect by themselves; `weir worker list` shows them."
		}
		fmt.Fprintf(in.Stdout, "The nodes work, but no worker is ready for a test build.%s\n", advice)
		return nil
	}
	if err := in.checkTeams(workers); err != nil {
		return err
	}
	whyUntested, err := in.testAsClient(ctx, f, admin)
	if err != nil {
		return err
	}
	for _, w := range workers {
		if in.isNamedWorker(w.Name) {
			in.describeWorker(w)
		}
	}
	if whyUntested != "" {
		fmt.Fprintf(in.Stdout, "The machines are set up, and have passed their tests. No test build has\n"+
			"passed as a client, because %s.\n", whyUntested)
		return nil
	}
	f.printFirstCommands()
	return nil
}

func (in *installer) isNamedWorker(name string) bool {
	return slices.ContainsFunc(in.machines, func(m *sshMachine) bool { return m.workerName == name })
}

// awaitNamedWorkers returns all workers of the pool once the named ones are connected.
func (in *installer) awaitNamedWorkers(ctx context.Context, f finisher, admin *client.Client) (workers []*pb.Worker, err error) {
	err = f.awaitStep(ctx, "the workers", func() (problems []string) {
		list, err := admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: in.Pool})
		if err != nil {
			return []string{client.Message(err)}
		}
		workers = list.Workers
		for _, m := range in.machines {
			if m.workerName != "" && !slices.ContainsFunc(workers, func(w *pb.Worker) bool { return w.Name == m.workerName && w.Connected }) {
				problems = append(problems, ui.Clean(fmt.Sprintf("%s is not connected: read `journalctl -u weir-worker` on %s", m.workerName, m.Text)))
			}
		}
		return problems
	})
	return workers, err
}

// testBuildWaitLimit is how long the test build waits for a slot in a cluster that has other jobs.
const testBuildWaitLimit = 5 * time.Second

// testAsClient runs the test build. If the build is skipped, or fails for a reason unrelated to the
// named machines, it returns the reason as whyUntested instead of an error.
func (in *installer) testAsClient(ctx context.Context, f finisher, admin *client.Client) (whyUntested string, err error) {
	pool, err := admin.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: in.Pool})
	switch {
	case err != nil:
		return "", err
	case pool.Pause != nil:
		return "pool " + in.Pool + " is paused", nil
	case f.isRepeat && pool.FreeSlots == 0:
		return "pool " + in.Pool + " has no free slot", nil
	}
	var waitLimit time.Duration
	if f.isRepeat {
		waitLimit = testBuildWaitLimit
	}
	job, err := f.submitTestBuild(ctx, waitLimit)
	switch attempts := job.GetAttempts(); {
	case err == nil:
		return "", nil
	case client.Reason(err) == reason.Unauthenticated:
		// The operator has revoked the capability or removed the client, so this is not a failure
		// of the set-up.
		return fmt.Sprintf("%s no longer works: it was revoked, or client %s was removed", f.clientFile(), f.client), nil
	case f.isRepeat && job == nil && client.Refused(err):
		return "the cluster has refused it: " + ui.Clean(client.Message(err)), nil
	case f.isRepeat && job != nil && len(attempts) == 0:
		return fmt.Sprintf("it got no slot within %v", waitLimit), nil
	case len(attempts) > 0 && !in.isNamedWorker(attempts[len(attempts)-1].Worker):
		in.PrintStatus("warning: %v", err)
		return "it has failed on another worker", nil
	}
	return "", err
}

func (in *installer) describeWorker(w *pb.Worker) {
	apart := "does not keep clients apart (see --teams)"
	if w.ClientIsolation != nil && len(w.ClientIsolation.Gaps) == 0 {
		apart = "keeps clients apart"
	}
	in.PrintStatus("worker %s takes %s jobs, and %s", w.Name, ui.Clean(strings.Join(kindname.FormatAll(w.Kinds), ", ")), apart)
	if w.Pause != nil {
		in.PrintStatus("warning: worker %s is paused: `weir worker unpause %s %[1]s` lets it take jobs", w.Name, w.Pool)
	}
}
