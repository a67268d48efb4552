package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func completePools(e *cmdenv.Env) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return completeFromCluster(e, func(cl *client.Client) ([]string, error) {
			list, err := cl.Admin().ListPools(c.Context(), &pb.ListPoolsRequest{Stale: true})
			var names []string
			for _, p := range list.GetPools() {
				names = append(names, p.Name)
			}
			return names, err
		})
	}
}

func completeJobs(e *cmdenv.Env) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return completeFromCluster(e, func(cl *client.Client) ([]string, error) {
			list, err := cl.Jobs().ListJobs(c.Context(), &pb.ListJobsRequest{Limit: 30, Stale: true})
			var ids []string
			for _, j := range list.GetJobs() {
				ids = append(ids, fmt.Sprintf("%d\t%s: %s", j.Id, ui.State(j), ui.DescribeJob(j, 40)))
			}
			return ids, err
		})
	}
}

// completeWorkers completes a pool, then the names of its workers.
func completeWorkers(e *cmdenv.Env) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 {
			return completePools(e)(c, args, word)
		}
		return completeFromCluster(e, func(cl *client.Client) (names []string, err error) {
			list, err := cl.Admin().ListWorkers(c.Context(), &pb.ListWorkersRequest{Pool: args[0], Stale: true})
			for _, w := range list.GetWorkers() {
				names = append(names, w.Name)
			}
			return names, err
		})
	}
}

// completeFromCluster returns shell completions that list fetches from the cluster. It retries only
// briefly, because the user's shell waits for the answer.
func completeFromCluster(e *cmdenv.Env, list func(*client.Client) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	var words []string
	err := e.WithClient(func(cl *client.Client) error {
		var err error
		words, err = list(cl.RetryFor(client.DefaultRetryFor / 4))
		return err
	})
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return words, cobra.ShellCompDirectiveNoFileComp
}
