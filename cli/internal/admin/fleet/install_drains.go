package fleet

import (
	"context"
	"slices"
	"sync"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// reportDrains prints the jobs that workers are waiting for before they restart with new settings,
// until stop is called. It asks the cluster, because the machines' own output arrives only after
// the restart.
func (in *installer) reportDrains(ctx context.Context, admin health.JobCluster, workers []*sshMachine) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	drain := &health.DrainReporter{Env: in.Env, Cluster: admin, Pool: in.Pool, ConnectFile: in.dir.adminFile()}
	var reporting sync.WaitGroup
	reporting.Go(func() {
		// The only possible error is the cancellation of ctx.
		_ = cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
			if busy := in.listDrainingWorkers(ctx, admin, workers); len(busy) > 0 {
				drain.ReportProgress(ctx, "waiting for jobs to end before the restart of "+ui.AbbreviateNames(busy), busy...)
			}
			return false, nil
		})
	})
	return func() {
		cancel()
		reporting.Wait()
	}
}

func (in *installer) listDrainingWorkers(ctx context.Context, admin health.JobCluster, workers []*sshMachine) (names []string) {
	// Ignore the error: if the cluster does not answer, the next step reports that.
	list, _ := admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: in.Pool})
	for _, w := range list.GetWorkers() {
		isNamed := slices.ContainsFunc(workers, func(m *sshMachine) bool { return m.identity.Worker == w.Name })
		if isNamed && w.State == statename.WorkerDraining && w.Running > 0 {
			names = append(names, w.Name)
		}
	}
	return names
}
