package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newRaft(e *cmdenv.Env) *cobra.Command {
	c := newParentCommand("raft", "List and change the cluster's nodes")
	e.AddClientFlags(c)
	c.AddCommand(newRaftList(e), newRaftMayStop(e), newRaftAdd(e), newRaftRemove(e), newRaftPromote(e), newRaftDemote(e), newRaftTransfer(e),
		newAutopilot(e), newRaftSetTime(e))
	return c
}

func newRaftList(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List the nodes, their roles and their health", Args: cobra.NoArgs,
		Long: "List the nodes, their roles and their health. The column MAY STOP has the answers of weir raft may-stop, which also says why.",
		RunE: func(c *cobra.Command, _ []string) error {
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				list, err := cl.Members().ListMembers(c.Context(), &pb.ListMembersRequest{Stale: e.Stale, CheckStop: true})
				if err != nil {
					return err
				}
				for _, check := range list.StopChecks {
					// Scripts count members by counting the names in the output, so do not print
					// each name twice.
					check.Name = ""
				}
				return out.Print(list, func(t *ui.Table) { listMembers(t, list) })
			})
		},
	}
	e.AddOutputFlag(c, &pb.ListMembersReply{})
	e.AddStaleFlag(c)
	return c
}

// listMembers prints a table of the Raft members. It has the column MAY STOP only if the reply has stop checks.
func listMembers(t *ui.Table, list *pb.ListMembersReply) {
	t.Line("cluster %s, term %d", list.ClusterId, list.Term)
	titles := []any{"NAME", "ADDRESS", "ROLE", "HEALTH", "HEARD", "NODE ID", "VOTE"}
	if len(list.StopChecks) > 0 {
		titles = append(titles, "MAY STOP")
	}
	t.Row(titles...)
	led := slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.Leader })
	for _, m := range list.Members {
		role := m.Suffrage
		heard := "-"
		if m.Leader {
			role = "leader"
		} else if m.LastContactMs >= 0 {
			heard = ui.Short(time.Duration(m.LastContactMs)*time.Millisecond) + " ago"
		}
		vote := "yes"
		if m.Suffrage != statename.Voter {
			vote = "no"
		}
		health := m.Health
		// Without a leader, "ok" may be out of date: gossip takes a while to declare a node dead.
		if !led && health == statename.MemberHealthy {
			health = ""
		}
		row := []any{m.Name, m.Address, role, ui.OrDash(health), heard, t.Clip(m.NodeId, 13), vote}
		if i := slices.IndexFunc(list.StopChecks, func(c *pb.StopCheck) bool { return c.NodeId == m.NodeId }); i >= 0 {
			row = append(row, list.StopChecks[i].Answer)
		}
		t.Row(row...)
	}
}

func newRaftAdd(e *cmdenv.Env) *cobra.Command {
	var req pb.AddMemberRequest
	c := &cobra.Command{
		Use: "add NODE-ID ADDRESS --name NAME", Short: "Add a node by hand",
		Long: "Add a node by hand. A node that is started with --join adds itself, so this is only for a node that cannot " +
			"reach the others. Start the node without --join and --bootstrap-expect: its log shows this command with the " +
			"node's id. The node gets a vote once it has caught up.",
		Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			return e.WithClient(func(cl *client.Client) error {
				req.NodeId, req.Address = args[0], args[1]
				r, err := cl.Members().AddMember(c.Context(), &req)
				if err != nil {
					return err
				}
				return e.TextPrinter().Print(r, func(t *ui.Table) {
					t.Line("node %s at %s is a %s", r.Member.NodeId, r.Member.Address, r.Member.Suffrage)
				})
			})
		},
	}
	c.Flags().StringVar(&req.Name, "name", "", "the node's `name`, as in its own configuration (required)")
	if err := c.MarkFlagRequired("name"); err != nil {
		panic(err) // only if the flag "name" is not defined
	}
	c.Flags().BoolVar(&req.Voter, "voter", true, "give the node a vote once it has caught up")
	return c
}

func newRaftRemove(e *cmdenv.Env) *cobra.Command {
	var req pb.RemoveMemberRequest
	c := &cobra.Command{
		Use: "remove NAME|NODE-ID", Short: "Remove a node, unless that would break the quorum or lose build logs or artifacts",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return e.WithClient(func(cl *client.Client) error {
				req.Member = args[0]
				report := askAutopilot(c.Context(), cl)
				if text := health.WarnOfLastThirdZone(report, req.Member); text != "" {
					e.PrintWrapped("warning: %s", text)
				}
				err := health.RemoveMember(c.Context(), e, cl.Members(), &req, report)
				return e.ReportSuccess(err, "removed %s; to bring it back, empty its data directory and start it with --join", args[0])
			})
		},
	}
	c.Flags().BoolVar(&req.Force, "force", false,
		"remove it even if the cluster then has no spare voter, loses build logs, or keeps fewer than two copies of stored files")
	return c
}

// askAutopilot returns autopilot's report, or nil. If no leader answers, the removal that follows reports why.
func askAutopilot(ctx context.Context, cl *client.Client) *pb.AutopilotStatus {
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	report, _ := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
	return report
}

func newRaftTransfer(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NAME|NODE-ID]", Short: "Hand leadership over to another node",
		Long: "Hand leadership over to the named node, or to the node that is the most up to date.",
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			req := &pb.TransferLeadershipRequest{}
			if len(args) == 1 {
				req.To = args[0]
			}
			return e.WithClient(func(cl *client.Client) error {
				r, err := cl.Members().TransferLeadership(c.Context(), req)
				if err != nil {
					return err
				}
				return e.TextPrinter().Print(r, func(t *ui.Table) { t.Line("%s is the leader", r.Leader) })
			})
		},
	}
}

func newRaftSetTime(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-time", Short: "Set the cluster's time back if it is ahead of the nodes' clocks",
		Long: "Set the cluster's time back to the time that most nodes' clocks show. weir status warns when the cluster's time " +
			"is ahead: submits may then be refused as too old, and waits may end too early.\n\n" +
			"Jobs keep running, but the cluster has no leader for a moment. Events from the time when the cluster was ahead " +
			"get the new time. The command fails if the time is right, or if the nodes' clocks differ: correct the clocks first.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return e.WithClient(func(cl *client.Client) error {
				r, err := cl.Admin().SetTime(c.Context(), &pb.SetTimeRequest{})
				if err != nil {
					return err
				}
				return e.TextPrinter().Print(r, func(t *ui.Table) {
					t.Line("the cluster's time is %s, %v earlier than before", time.UnixMilli(r.NowMs).UTC().Format(time.RFC3339),
						(time.Duration(r.BackMs) * time.Millisecond).Round(time.Second))
				})
			})
		},
	}
}
