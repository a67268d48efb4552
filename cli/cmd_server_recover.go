//go:build linux

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// A recovery revives a cluster that has lost its quorum for good. It works on the data directory of a stopped
// node that still has its data: a survivor. The operator runs the same command on each survivor. The first
// node in --member keeps its state and becomes the only voter. Each other survivor sets its own state aside,
// and copies that of the first when it starts.

type recoverOptions struct {
	members []string
	dryRun  bool
	yes     bool
	force   bool
}

func newServerRecover(e *cmdenv.Env) *cobra.Command {
	var o recoverOptions
	c := &cobra.Command{
		Use: "recover", Short: "Recover a cluster that has permanently lost most of its nodes",
		Long: "Recover a cluster that has permanently lost the data of most of its nodes. Stop this node first.\n\n" +
			"Without --member, weir shows what this node has on disk and changes nothing. Compare all surviving nodes, and list " +
			"them in --member, the one with the newest log first. In that order, run the same command on each node and start the node. " +
			"The cluster continues with the state of the first node and the build logs and stored files of all.\n\n" +
			"Jobs, pools, clients and capabilities are as the first node knows them, and running builds continue. " +
			"Data that only the lost nodes had is " +
			"gone. A lost node that comes back with its old data stops once it reaches a recovered node: keep it off until one runs.",
		Example: "  weir server recover --config /etc/weir/node.yaml\n  weir server recover --config /etc/weir/node.yaml --member n1,n2",
		Args:    cobra.NoArgs,
	}
	cfg, load := addOfflineFlags(c, "log-store", "join")
	c.RunE = func(c *cobra.Command, _ []string) error {
		out, err := e.OutputPrinter()
		if err != nil {
			return err
		}
		if err := load(); err != nil {
			return err
		}
		log := hclog.New(&hclog.LoggerOptions{Name: "weir", Level: hclog.Warn, Output: e.Stderr})
		s, err := scheduler.OpenSurvivor(c.Context(), *cfg, log)
		if err != nil {
			return adviseOnlyNode(*cfg, offlineError(err))
		}
		return errors.Join(runRecover(c.Context(), e, out, s, o), s.Close())
	}
	c.Flags().StringSliceVar(&o.members, "member", nil, "the `names` of the surviving nodes, the one with the newest log first")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show what would happen")
	c.Flags().BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&o.force, "force", false, "recover the first node even if another way is better")
	e.AddOutputFlag(c, &pb.Survivor{})
	return c
}

// runRecover runs weir server recover on the stopped node s. The first --member becomes the cluster's only
// voter, and on any other member the work is left to followSurvivor. Without --member, the command only
// reports. It refuses to recover s if a better option is known, unless --force is given.
func runRecover(ctx context.Context, e *cmdenv.Env, out ui.Printer, s *scheduler.Survivor, o recoverOptions) error {
	if len(o.members) > 0 && !slices.Contains(o.members, s.Name) {
		return cmdenv.UsageError("this is node %s, which --member does not list: add it, or run the command on %s", s.Name, o.members[0])
	}
	for _, name := range o.members {
		if name != s.Name && s.Member(name) == nil {
			return cmdenv.UsageError("--member: %s knows no member %q: run the command without --member to see the members", s.Name, name)
		}
	}
	if len(o.members) > 0 && o.members[0] != s.Name {
		return followSurvivor(ctx, e, out, s, o)
	}
	better := s.Alternative()
	if len(o.members) == 0 || o.dryRun {
		return out.Print(s.Survivor, func(t *ui.Table) {
			listSurvivor(t, s)
			printParagraph(t, "Nothing was changed. "+recoverAdvice(s, o.members, better))
		})
	}
	if better != nil && !o.force {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("%w (to recover %s anyway, use --force)", better, s.Name))
	}
	if !o.yes {
		report := ui.Text{W: e.Stderr, Now: e.Now()}
		if err := report.Print(nil, func(t *ui.Table) {
			listSurvivor(t, s)
			printParagraph(t, describeRecoveryLoss(s, o.members))
		}); err != nil {
			return err
		}
	}
	if err := e.AskConfirmation(o.yes, fmt.Sprintf("Continue with the state of %s?", s.Name)); err != nil {
		return err
	}
	// The warning about lost logs is printed after the recovery too, because --yes skips the report
	// above.
	logLoss := describeLogLoss(s, o.members)
	if err := s.Recover(ctx, o.members[1:]); err != nil {
		return err
	}
	return out.Print(s.Survivor, func(t *ui.Table) {
		t.Line("%s is now the only voter of the cluster.", s.Name)
		next := "Start " + s.Name + ". "
		if others := o.members[1:]; len(others) > 0 {
			next += "Then run the same command on " + strings.Join(others, ", ") + ". "
		}
		printParagraph(t, next+logLoss)
		printParagraph(t,
			"Empty nodes join by themselves, and `weir setup ssh` sets up new ones. "+
				"On any other node with old data, run `weir server reset` before you start it.")
	})
}

// followSurvivor prepares this surviving node to join the first node in --member, which is the node
// that the cluster is recovered from.
func followSurvivor(ctx context.Context, e *cmdenv.Env, out ui.Printer, s *scheduler.Survivor, o recoverOptions) error {
	first := s.Member(o.members[0])
	refusal := s.MayFollow(first)
	plan := fmt.Sprintf("%s copies the state from %s. Its build logs are kept if --member listed it there. "+
		"Its artifacts and other stored files are kept.", s.Name, first.Name)
	if o.dryRun {
		return out.Print(s.Survivor, func(t *ui.Table) {
			listSurvivor(t, s)
			printParagraph(t, "Nothing was changed. Without --dry-run, "+plan)
			if refusal != nil {
				printParagraph(t, "That is not possible now: "+refusal.Error()+".")
			}
		})
	}
	if refusal != nil {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, refusal)
	}
	if err := e.AskConfirmation(o.yes, plan+" Continue?"); err != nil {
		return err
	}
	if err := s.Follow(ctx, first, e.Now()); err != nil {
		return err
	}
	return out.Print(s.Survivor, func(t *ui.Table) {
		t.Line("Start %s: it joins %s.", s.Name, first.Name)
		t.Line("Once it is ready, delete its old data in %s", s.OldData)
	})
}

// recoverAdvice returns the text that tells the operator what to do next with a surviving node.
func recoverAdvice(s *scheduler.Survivor, members []string, better error) string {
	if better != nil {
		return "A recovery is not the best way now: " + better.Error() + "."
	}
	if len(members) > 0 {
		return describeRecoveryLoss(s, members)
	}
	return fmt.Sprintf("Run this command on all surviving nodes, and recover the one whose last entry has the highest term, "+
		"then the highest number. "+
		"If that is this node, add --member %s, "+
		"followed by the other survivors with commas between them. %s", s.Name, describeRecoveryLoss(s, nil))
}

// describeRecoveryLoss says what a recovery from this node would lose.
func describeRecoveryLoss(s *scheduler.Survivor, members []string) string {
	loss := "Changes that only other nodes have will be lost, even if they were acknowledged."
	if n := s.LastIndex - s.CommittedIndex; n > 0 {
		loss += fmt.Sprintf(" The last %s here may never have been acknowledged; the recovery keeps them.", ui.Count(int(n), "entry", "entries"))
	}
	if s.MissingBundles > 0 {
		loss += fmt.Sprintf(" This node lacks %d of the %d artifacts and uploaded directories: "+
			"they are lost unless another survivor or disk has them.", s.MissingBundles, s.StoredBundles)
	}
	loss += describeLogLoss(s, members)
	var dropped []string
	for _, m := range s.Members {
		if !slices.Contains(members, m.Name) {
			dropped = append(dropped, m.Name)
		}
	}
	if len(members) > 0 && len(dropped) > 0 {
		loss += " Build logs, artifacts and uploaded directories that are only on " + strings.Join(dropped,
			", ") + " will be lost permanently: add every node that still has its data to --member now."
	}
	return loss
}

// describeLogLoss says how many build logs a recovery may lose, in a sentence that begins with a
// space. It returns "" if no log is at risk.
func describeLogLoss(s *scheduler.Survivor, members []string) string {
	survivors := members
	format := " Up to %d of the %d build logs will be lost: the nodes in --member are not known to have them."
	if len(members) == 0 {
		survivors = []string{s.Name}
		format = " This node lacks up to %d of the %d build logs: they are lost unless another survivor has them."
	}
	stored, missing := s.CountLogs(survivors...)
	if missing == 0 {
		return ""
	}
	return fmt.Sprintf(format, missing, stored)
}

func listSurvivor(t *ui.Table, s *scheduler.Survivor) {
	t.Row("node", s.Name+", id "+s.NodeId)
	t.Row("cluster", s.ClusterId)
	t.Row("last entry", fmt.Sprintf("%d in term %d, at %s", s.LastIndex, s.LastTerm, time.UnixMilli(s.NowMs).UTC().Format(time.RFC3339)))
	t.Row("committed", fmt.Sprintf("at least up to entry %d", s.CommittedIndex))
	t.Row("snapshot", snapshotText(s.SnapshotIndex))
	var jobs []string
	for _, j := range s.Jobs {
		jobs = append(jobs, fmt.Sprintf("%d %s", j.Jobs, jobStateName(j.State)))
	}
	t.Row("jobs", strings.Join(jobs, ", "))
	if stored, missing := s.CountLogs(s.Name); stored > 0 {
		t.Row("logs", fmt.Sprintf("has at least %d of %d build logs", stored-missing, stored))
	}
	if s.StoredBundles > 0 {
		t.Row("files", fmt.Sprintf("lacks %d of %d artifacts and uploaded directories", s.MissingBundles, s.StoredBundles))
	}
	t.Line("")
	t.Row("MEMBER", "ADDRESS", "VOTE", "LAST ENTRY", "STATE")
	for _, m := range s.Members {
		vote := "yes"
		last := "-"
		if m.Suffrage != statename.Voter {
			vote = "no"
		}
		if m.LastIndex > 0 {
			last = fmt.Sprint(m.LastIndex)
		}
		if m.LastTerm > 0 {
			last += fmt.Sprint(" in term ", m.LastTerm)
		}
		t.Row(m.Name, m.Address, vote, last, t.Clip(cmp.Or(m.State, m.Error), 40))
	}
}

func snapshotText(index uint64) string {
	if index == 0 {
		return "none"
	}
	return fmt.Sprintf("up to entry %d", index)
}

func jobStateName(state pb.JobState) string {
	switch state {
	case pb.JobState_JOB_STATE_SETTLED:
		return "ended"
	default:
		return ui.State(&pb.Job{State: state})
	}
}

func printParagraph(t *ui.Table, text string) {
	t.Line("")
	for _, line := range ui.Wrap(text, 80) {
		t.Line("%s", line)
	}
}
