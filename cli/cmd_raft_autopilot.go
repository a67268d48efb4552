package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newAutopilot(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{Use: "autopilot", Short: "Show and change how the cluster manages its nodes", Args: cobra.NoArgs,
		Long: "The leader's autopilot gives new nodes a vote once they are stable, keeps one working voter in each zone, " +
			"and removes dead nodes.",
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	get := autopilotCommand(e, "get", "Show the settings", listAutopilot,
		func(ctx context.Context, cl *client.Client) (*pb.AutopilotSettings, error) {
			report, err := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
			return report.GetSettings(), err
		})
	health := autopilotCommand(e, "health", "Show the nodes' health, and how many more may fail",
		func(t *ui.Table, s *pb.AutopilotStatus) { listHealth(t, s, health.RemarkWidth(e.Stdout)) },
		func(ctx context.Context, cl *client.Client) (*pb.AutopilotStatus, error) {
			return cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
		})
	c.AddCommand(get, newAutopilotSet(e), health)
	return c
}

// autopilotCommand returns a subcommand that calls the cluster and prints the reply.
func autopilotCommand[M proto.Message](
	e *cmdenv.Env, name, short string, text func(*ui.Table, M), call func(context.Context, *client.Client) (M, error),
) *cobra.Command {
	c := &cobra.Command{
		Use: name, Short: short, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				answer, err := call(c.Context(), cl)
				return cmdenv.PrintReply(out, answer, err, func(t *ui.Table) { text(t, answer) })
			})
		},
	}
	var answer M
	e.AddOutputFlag(c, answer)
	return c
}

// newAutopilotSet returns weir raft autopilot set, which sends only the settings whose flags were given. Several
// zones go in another field than a single zone.
func newAutopilotSet(e *cmdenv.Env) *cobra.Command {
	var req pb.AutopilotSettings
	c := autopilotCommand(e, "set", "Change settings", listAutopilot,
		func(ctx context.Context, cl *client.Client) (*pb.AutopilotSettings, error) {
			if proto.Size(&req) == 0 {
				return nil, cmdenv.UsageError("nothing to change: `weir raft autopilot set --help` lists the settings")
			}
			settings, err := cl.Members().SetAutopilot(ctx, &req)
			namesZones := req.GetLeaderZone() != "" || len(req.LeaderZones) > 0
			if err == nil && namesZones {
				warnOfEmptyZones(ctx, e, cl.Members(), leaderZonesOf(&req))
			}
			return settings, err
		})
	c.Example = "  weir raft autopilot set --leader-zone fra,ams --remove-dead-after 6h"
	f := c.Flags()
	stable := f.Duration("stable-after", 0, "`time` that a node must work before it votes, and fail before another takes over")
	dead := f.Duration("remove-dead-after", 0, "remove a node that is silent for this `time`; 0: never")
	voters := f.Uint32("min-voters", 0, "never leave fewer than this `number` of voters")
	zone := f.String("leader-zone", "", "prefer a leader in these `zones`, the best first, as in fra,ams; empty: any")
	c.PreRun = func(*cobra.Command, []string) {
		if f.Changed("stable-after") {
			req.StableAfterMs = new(stable.Milliseconds())
		}
		if f.Changed("remove-dead-after") {
			req.RemoveDeadAfterMs = new(dead.Milliseconds())
		}
		if f.Changed("min-voters") {
			req.MinVoters = voters
		}
		switch {
		case strings.Contains(*zone, ","):
			req.LeaderZones = strings.Split(*zone, ",")
		case f.Changed("leader-zone"):
			req.LeaderZone = zone
		}
	}
	return c
}

// leaderZonesOf returns the zones in which a leader is preferred. If the list LeaderZones is empty,
// it uses the single LeaderZone.
func leaderZonesOf(s *pb.AutopilotSettings) []string {
	if len(s.GetLeaderZones()) > 0 {
		return s.LeaderZones
	}
	return []string{s.GetLeaderZone()}
}

// warnOfEmptyZones warns about each of the zones that has no node. That is not an error, because
// nodes may be added later.
func warnOfEmptyZones(ctx context.Context, e *cmdenv.Env, m pb.MembershipClient, zones []string) {
	report, err := m.GetAutopilot(ctx, &pb.GetAutopilotRequest{})
	if err != nil {
		return
	}
	for _, zone := range zones {
		if !slices.ContainsFunc(report.Members, func(n *pb.MemberHealth) bool { return n.Role.GetZone() == zone }) {
			e.PrintStatus("warning: no node is in zone %q, so this has no effect yet; `weir raft autopilot health` shows the zones", zone)
		}
	}
}

func listAutopilot(t *ui.Table, s *pb.AutopilotSettings) {
	dead := "never"
	if ms := s.GetRemoveDeadAfterMs(); ms > 0 {
		dead = (time.Duration(ms) * time.Millisecond).String()
	}
	t.Row("stable-after", time.Duration(s.GetStableAfterMs())*time.Millisecond)
	t.Row("remove-dead-after", dead)
	t.Row("min-voters", s.GetMinVoters())
	t.Row("leader-zone", ui.OrDash(strings.Join(leaderZonesOf(s), ",")))
}

func listHealth(t *ui.Table, s *pb.AutopilotStatus, width int) {
	t.Row("NAME", "ZONE", "ROLE", "HEALTH", "FOR")
	for _, m := range s.Members {
		t.Row(m.Name, ui.OrDash(m.Role.GetZone()), roleOf(m), m.Health, ui.Short(time.Duration(m.ForMs)*time.Millisecond))
	}
	switch tolerance := int(s.GetFailureTolerance()); {
	case tolerance > 0:
		t.Line("\nThe cluster survives the loss of %s.", ui.Count(tolerance, "voter", "voters"))
	case hasMoreThanMajority(s.Members):
		t.Line("\nThe cluster cannot do without some of its voters now: 'weir status' says why.")
	default:
		t.Line("\nThe cluster stops if a working voter fails: start or add nodes.")
	}
	health.PrintRemarks(t, health.DescribeZoneTolerance(s.ZoneTolerance), width)
}

// hasMoreThanMajority reports whether more than a majority of the voters keep up with the leader.
func hasMoreThanMajority(members []*pb.MemberHealth) bool {
	voters, healthy := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if m.Voter && m.Health == statename.MemberHealthy {
			healthy++
		}
	}
	return healthy > voters/2+1
}

func roleOf(m *pb.MemberHealth) string {
	switch {
	case m.Leader:
		return "leader"
	case m.Voter:
		return "voter"
	case m.Role.GetDemoted():
		return "demoted"
	case m.Role.GetZone() != "" && m.Stable:
		return "standby"
	}
	return "no vote"
}

func newRaftPromote(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "promote NAME|NODE-ID", Short: "Give a node a vote", Args: cobra.ExactArgs(1),
		Long: "Give a node a vote. For a node with a zone, this undoes weir raft demote: autopilot decides which node of a zone votes.",
		RunE: func(c *cobra.Command, args []string) error {
			return setVote(c.Context(), e, &pb.SetVoteRequest{Member: args[0], Voter: true})
		},
	}
}

func newRaftDemote(e *cmdenv.Env) *cobra.Command {
	force := false
	c := &cobra.Command{
		Use: "demote NAME|NODE-ID", Short: "Take a node's vote, unless that would break the quorum", Args: cobra.ExactArgs(1),
		Long: "Take a node's vote until weir raft promote. The node keeps its copy of the state, and serves clients and workers.",
		RunE: func(c *cobra.Command, args []string) error {
			return setVote(c.Context(), e, &pb.SetVoteRequest{Member: args[0], Force: force})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "demote it even if the cluster then has no spare voter")
	return c
}

func setVote(ctx context.Context, e *cmdenv.Env, req *pb.SetVoteRequest) error {
	return e.WithClient(func(cl *client.Client) error {
		m, err := cl.Members().SetVote(ctx, req)
		switch {
		case err != nil:
			return err
		case m.Voter:
			e.PrintStatus("%s votes", m.Name)
		case req.Voter:
			e.PrintStatus("%s may vote: autopilot promotes it when zone %s needs it", m.Name, m.Role.GetZone())
		default:
			e.PrintStatus("%s has no vote until `weir raft promote %[1]s`", m.Name)
		}
		return nil
	})
}
