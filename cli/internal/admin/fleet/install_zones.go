package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// A zone is a group of nodes that may fail together, such as a datacentre. The plan does not record zones. A
// node's zone is in its own configuration, and the cluster remembers the last zone of each node name. This
// file decides which zones the new nodes of weir setup ssh get, and checks that the round trips between the
// nodes suit the cluster's timing profile.

// planZones assigns the zones given with --zone to the nodes on the command line.
func (in *installer) planZones() error {
	for _, text := range in.Zones {
		zone, names, _ := strings.Cut(text, "=")
		if names == "" {
			return fmt.Errorf("--zone %s: name the zone and its nodes, as in --zone fra=n1,n2", text)
		}
		if err := fsm.ValidateName("zone", zone); err != nil {
			return fmt.Errorf("--zone %s: %w", text, err)
		}
		for name := range strings.SplitSeq(names, ",") {
			i := slices.IndexFunc(in.machines, func(m *sshMachine) bool {
				return m.node != nil && (m.Text == in.SSHUser.addTo(name) || m.node.Name == name)
			})
			switch {
			case i < 0:
				return fmt.Errorf("--zone %s: %q is not a node on this command line; workers need no zone", text, name)
			case in.machines[i].zone != "":
				return fmt.Errorf("--zone names %s twice: a node is in one zone", name)
			}
			in.machines[i].zone = zone
		}
	}
	for _, m := range in.machines {
		needsZone := in.isNewPlan && len(in.Zones) > 0 && m.node != nil
		if needsZone && m.zone == "" {
			return fmt.Errorf("%s has no zone: name every node in a --zone", m.Text)
		}
	}
	return nil
}

const lastZoneNotice = "node %s gets zone %s, the last one that the cluster knew for it"

// fetchLastZones asks the leader for the last zone of each name that a member has or had. It returns an
// empty map if no leader answers.
func fetchLastZones(ctx context.Context, cl health.Cluster) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	recorded, _ := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
	zones := map[string]string{}
	for _, z := range recorded.GetLastZones() {
		zones[z.Name] = z.Zone
	}
	for _, m := range recorded.GetMembers() { // the state of release 0.7.0 or older has only these
		zones[m.Name] = cmp.Or(m.Role.GetZone(), zones[m.Name])
	}
	return zones
}

// learnZones asks the leader for the nodes' zones, since it also knows those of nodes that are down or were removed.
// Without a leader, only the zones of the nodes that answer are known. describeZoneDoubts warns about any node that
// ends up without a zone.
func (in *installer) learnZones(ctx context.Context, cl health.Cluster, reports []client.NodeReport) {
	in.lastZones = map[string]string{}
	if !in.hadNoMajority {
		in.lastZones = fetchLastZones(ctx, cl)
	}
	for _, r := range reports {
		if r.Status.GetZone() != "" {
			// Prefer the node's own report, because the leader may not have recorded a change of
			// zone yet.
			in.lastZones[r.Status.Name] = r.Status.Zone
		}
	}
}

// chooseZone decides a node's zone. A new machine gets the zone given with --zone, or else the last zone
// of its name. An existing node keeps its zone.
func (in *installer) chooseZone(m *sshMachine) error {
	if m.node == nil {
		return nil
	}
	name := m.node.Name
	switch {
	case m.becomesNode() && m.zone == "" && in.lastZones[name] != "":
		m.zone = in.lastZones[name]
		in.PrintStatus(lastZoneNotice, name, ui.Clean(m.zone))
	case m.becomesNode():
	case m.zone == "" || m.zone == m.identity.Zone || m.zone == in.lastZones[name]:
		m.zone = m.identity.Zone
	default:
		return fmt.Errorf("it is a node already, and not in zone %s: set `zone: "+
			"%[1]s` in its /etc/weir/%s, and restart it when `weir raft may-stop %s` says yes",
			m.zone, setup.NodeConfig, name)
	}
	return nil
}

// listZones returns the zones that the cluster has before this run, sorted.
func (in *installer) listZones() []string {
	zones := in.listSnapshotZones()
	for _, m := range in.members {
		zones = append(zones, in.lastZones[m.Name])
	}
	for _, m := range in.machines {
		zones = append(zones, m.identity.Zone)
	}
	slices.Sort(zones)
	return slices.DeleteFunc(slices.Compact(zones), func(zone string) bool { return zone == "" })
}

// describeZoneDoubts returns a warning about new nodes that are put in a new zone, whose name may
// be a typo, or that get no zone although other nodes have one. It returns "" if there are no such
// nodes.
func (in *installer) describeZoneDoubts() string {
	zones := in.listZones()
	if len(zones) == 0 {
		return ""
	}
	var doubts []string
	for _, m := range in.machines {
		switch {
		case !m.becomesNode() || slices.Contains(zones, m.zone):
		case m.zone == "":
			doubts = append(doubts, fmt.Sprintf("Node %s gets no zone, although others have one: add --zone ZONE=%s.", m.node.Name, m.Text))
		case m.zone != in.lastZones[m.node.Name]:
			doubts = append(doubts, fmt.Sprintf("Node %s begins the new zone %s.", m.node.Name, m.zone))
		}
	}
	if len(doubts) == 0 {
		return ""
	}
	return ui.Clean(fmt.Sprintf("%s So far the cluster has these zones: %s.", strings.Join(doubts, " "), strings.Join(zones, ", ")))
}

// measureRoundTrips has each new node measure the round-trip times to the other nodes. It prints
// the longest time, and returns a warning if that is too long for the cluster's timing profile.
func (in *installer) measureRoundTrips() (warning string, err error) {
	files, err := in.draftFiles()
	if err != nil {
		return "", err
	}
	var mu sync.Mutex
	var longest setup.RoundTrip
	nodes := slices.DeleteFunc(slices.Clone(in.machines), func(m *sshMachine) bool { return !m.becomesNode() })
	err = in.runOnMachines(nodes, func(m *sshMachine) (string, error) {
		trips, err := m.remote.MeasureRoundTrips(files.nodes[m.node.Name])
		mu.Lock()
		defer mu.Unlock()
		for _, trip := range trips {
			if trip.Time > longest.Time {
				longest = trip
			}
		}
		return "", err
	})
	if err != nil || longest.Time == 0 {
		return "", err
	}
	in.PrintStatus("the longest round trip between nodes takes %s", ui.Clean(longest.String()))
	return in.adviseOnProfile(longest.Time), nil
}

// adviseOnProfile returns a warning if roundTrip is too long for the cluster's timing profile, or
// else "".
func (in *installer) adviseOnProfile(roundTrip time.Duration) string {
	profile := in.plan.Profile
	for _, m := range in.machines {
		profile = cmp.Or(m.carried.Profile(), profile)
	}
	better, ok := setup.ChooseProfile(roundTrip)
	switch {
	case !ok:
		return "No profile is made for such round trips: expect needless elections, and slow commands."
	case setup.ProfileSuits(profile, roundTrip):
		return ""
	case in.isNewPlan:
		return fmt.Sprintf("That is too long for profile %s, and would cause needless elections: use --profile %s.", profile, better)
	}
	return fmt.Sprintf("That is too long for profile %s, and would cause needless elections: "+
		"first set `profile: %s` on all nodes, and restart them one at a time.",
		ui.Clean(profile), better)
}

// reportZones says which zones the cluster could lose, once the leader has had time to spread the votes.
func (in *installer) reportZones(ctx context.Context, admin health.Cluster) {
	if !slices.ContainsFunc(in.machines, func(m *sshMachine) bool { return m.zone != "" }) {
		return
	}
	f := finisher{Env: in.Env, wait: min(in.Wait, time.Minute)}
	// Ignore a timeout: the report printed below shows what is still wrong.
	_ = f.awaitStep(ctx, "autopilot", func() (problems []string) {
		report, _ := admin.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
		for _, m := range report.GetMembers() {
			isKnown := m.Role.GetZone() != "" && (m.Stable || len(report.ZoneTolerance.GetNotSurvived()) == 0)
			if in.isNamedNodeWithZone(m.Name) && !isKnown {
				problems = append(problems, ui.Clean(m.Name)+" is not stable yet")
			}
		}
		return problems
	})
	report, err := admin.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
	if err != nil {
		in.PrintStatus("warning: cannot tell which zones the cluster could lose: %v", err)
		return
	}
	for _, text := range health.DescribeZoneTolerance(report.GetZoneTolerance()) {
		fmt.Fprintln(in.Stdout, strings.Join(ui.Wrap(text, 80), "\n"))
	}
}

func (in *installer) isNamedNodeWithZone(name string) bool {
	return slices.ContainsFunc(in.machines, func(m *sshMachine) bool { return m.zone != "" && m.node.Name == name })
}
