package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

var errNoBucketKeys = errors.New("the node needs keys for files-bucket, and set-up copies no keys: " +
	"put them into /etc/weir/node.env on its machine, as docs/operate/files.md says")

// fetchLastSettings asks the leader for the last settings of each name that a member has or had. It returns nil if
// no leader answers.
func fetchLastSettings(ctx context.Context, cl health.Cluster) []*pb.NodeSettings {
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	recorded, _ := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{WithSettings: true})
	return recorded.GetLastSettings()
}

func (in *installer) isNodeWithoutRecord(m *sshMachine) bool {
	return m.becomesNode() && setup.FindRecord(in.lastSettings, m.node.Name) == nil
}

func (m *sshMachine) isNodeWithoutBucket() bool { return m.node != nil && !m.carried.UsesBucket }

func (m *sshMachine) lacksBucketKeys() bool { return m.carried.LacksBucketKeys }

// planSettings chooses the settings of the machines that become nodes, and shows them. In a restore it also checks
// those of the other named nodes.
func (in *installer) planSettings(ctx context.Context, machines []*sshMachine) error {
	if len(in.members)+len(in.lastSettings) == 0 { // a new cluster, or a snapshot without settings
		return nil
	}
	var nodes []*sshMachine
	var replaced []string
	for _, m := range machines {
		switch {
		case m.node != nil && in.restoration != nil:
			nodes = append(nodes, m)
		case m.becomesNode():
			nodes = append(nodes, m)
			replaced = append(replaced, m.node.Name)
		}
	}
	headings := make([]string, len(nodes))
	for i, m := range nodes {
		m.carried, headings[i] = in.chooseSettings(*m.node, replaced)
		if err := m.carried.FitMachine(m.remote.Shell(), m.zone); err != nil {
			return m.describeError(err)
		}
	}
	// A restore must work even if the bucket is lost too. But transfers fail if only some nodes have the bucket.
	if i := slices.IndexFunc(nodes, (*sshMachine).lacksBucketKeys); i >= 0 && in.restoration != nil {
		for _, m := range nodes {
			m.carried.LeaveOutFilesBucket(fmt.Sprintf("all nodes need keys for it, and %s has none", nodes[i].node.Name))
		}
	}
	// Release 0.7.0 copied the bucket from the node.yaml of a running node, and the new node failed to start unless it
	// found keys. In all other cases its node started without the bucket, so set-up only warns.
	needsBucket := in.restoration == nil && slices.ContainsFunc(nodes, (*sshMachine).lacksBucketKeys) && in.hasPeerWithBucket(ctx)
	for i, m := range nodes {
		if needsBucket {
			m.carried.TrustDropIns()
		}
		showSettings(in.Env, headings[i], m.carried, in.plan.Profile)
	}
	if needsBucket {
		return refuseMissingBucketKeys(nodes)
	}
	return nil
}

// warnOfEnvFiles names the variables that a machine's services would not get as they are meant.
func warnOfEnvFiles(e *cmdenv.Env, machine string, shell setup.Shell) error {
	warnings, err := setup.CheckEnvFiles(shell)
	for _, text := range warnings {
		e.PrintWrapped("warning: %s: %s", machine, text)
	}
	return err
}

// refuseMissingBucketKeys returns an error for each node that lacks credentials.
func refuseMissingBucketKeys(nodes []*sshMachine) error {
	var errs []error
	for _, m := range nodes {
		if m.lacksBucketKeys() {
			errs = append(errs, m.describeError(errNoBucketKeys))
		}
	}
	return errors.Join(errs...)
}

// chooseSettings returns a new node's settings, and a heading that says where they come from.
func (in *installer) chooseSettings(n setup.Node, replaced []string) (_ setup.Carried, heading string) {
	isRecorded := setup.FindRecord(in.lastSettings, n.Name) != nil
	ofOthers := fmt.Sprintf("node %s gets the settings that hold for all nodes", n.Name)
	switch {
	case isRecorded:
		return setup.ChooseSettings(n.Name, in.lastSettings, replaced), describeRecord(n.Name, in.lastSettings)
	case in.restoration != nil:
		return setup.ChooseSettings(n.Name, in.lastSettings, replaced), ofOthers
	case slices.Contains(in.added, n):
		return in.inherited.node.CarryToNode(), ofOthers
	}
	return in.inherited.node.CarryToNode(),
		fmt.Sprintf("the cluster has not told what settings node %s had, so it gets only those that hold for all nodes", n.Name)
}

// describeRecord returns the heading for the recorded settings of a node.
func describeRecord(name string, recorded []*pb.NodeSettings) string {
	if goneMs := setup.FindRecord(recorded, name).GetGoneMs(); goneMs != 0 {
		return fmt.Sprintf("node %s gets the settings that it had until %s", name, formatMinute(goneMs))
	}
	return fmt.Sprintf("node %s gets the settings that it had last", name)
}

func formatMinute(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04 MST") }

// showSettings prints what a new node gets, and what it does not get. It leaves out the profile of the plan.
func showSettings(e *cmdenv.Env, heading string, c setup.Carried, planProfile string) {
	var given, leftOut []string
	for _, file := range c.KeptFiles {
		given = append(given, file+": the machine keeps its own file")
	}
	for _, s := range c.Settings {
		line := fmt.Sprintf("%s: %s: %s", s.File, s.Key, s.Value)
		switch {
		case s.LeftOut != "":
			leftOut = append(leftOut, fmt.Sprintf("%s (%s)", line, s.LeftOut))
		case s.Remark != "":
			given = append(given, fmt.Sprintf("%s (%s)", line, s.Remark))
		case !s.IsProfile() || s.Value.Text != planProfile:
			given = append(given, line)
		}
	}
	for _, file := range c.Files {
		leftOut = append(leftOut, file+" (set-up copies no files: put it there yourself)")
	}
	if len(given)+len(leftOut) == 0 {
		given = []string{"the usual ones"}
	}
	text := heading + ":" + formatList(given)
	if len(leftOut) > 0 {
		text += "\n  warning: it does NOT get these:" + formatList(leftOut) +
			"\n  To add a setting later, write it into that file in /etc/weir, and restart weir-server or weir-backup. Set-up does not add it."
	}
	e.PrintWrapped("%s", text)
}

// formatList returns a line break and a list item for each text.
func formatList(items []string) (text string) {
	for _, item := range items {
		text += "\n  - " + strings.Join(ui.Wrap(item, 76), "\n    ")
	}
	return text
}

// describeSettingsDoubts returns a warning if a new node's settings may not be what the operator wants, or else "".
// A restore has a question of its own.
func (in *installer) describeSettingsDoubts() string {
	var names []string
	for _, m := range in.machines {
		needsLook := func(c setup.CarriedSetting) bool { return c.LeftOut != "" || c.Remark != "" }
		if len(m.carried.Files) > 0 || slices.ContainsFunc(m.carried.Settings, needsLook) {
			names = append(names, m.node.Name)
		}
	}
	if len(names) == 0 || in.restoration != nil {
		return ""
	}
	return fmt.Sprintf("Check the settings above: for %s, some are left out, or differ between the nodes.", strings.Join(names, ", "))
}
