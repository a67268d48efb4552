package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/workerproc"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/engines"
	"github.com/weirbuild/weir/workerd/machine"
	"github.com/weirbuild/weir/workerd/supervise"
)

func newWorkerCheck(e *cmdenv.Env) *cobra.Command {
	c := machine.Config{
		Dir:          workerproc.UsualStateDir(),
		JobUser:      setup.BuildAccount,
		BuildkitAddr: engines.DefaultBuildkitAddr,
		MinFree:      workerd.Default().MinFree,
	}
	var names []string
	for _, k := range machine.Kinds() {
		names = append(names, kindname.Format(k.Name))
	}
	cmd := &cobra.Command{
		Use:   "check [KIND...]",
		Short: "Check which kinds of job this machine can run",
		Long: "Check which kinds of job this machine can run as a worker (" + joinWithConjunction(names, "and") + "), and " +
			"say how to fix what is missing. weir tries each part for real, as the current user, and leaves nothing behind. " +
			"If you name kinds, it tries only what they use. It shows what the machine can do, and does not read a worker's settings.\n\n" +
			"Exit codes:\n" +
			"  0  the machine can run the named kinds, or all kinds if none is named\n" +
			"  1  it cannot run some of them\n" +
			"  2  there is no such kind",
		Example: "  weir worker check\n" +
			"  weir worker check container obuilder --state-dir /srv/weir",
		RunE: func(cmd *cobra.Command, kinds []string) error {
			for _, name := range kinds {
				if !slices.Contains(names, kindname.Format(name)) {
					return cmdenv.UsageError("unknown kind of job %q: use %s", name, joinWithConjunction(names, "or"))
				}
				c.Kinds = append(c.Kinds, kindname.Parse(name))
			}
			if c.WorkDir == "" && c.Dir == setup.WorkerState {
				c.WorkDir = setup.WorkerWork
			}
			report, err := machine.Check(cmd.Context(), c)
			if err != nil {
				return err
			}
			// The default build account may be missing, because weir setup creates it.
			if _, err := supervise.LookupUser(c.JobUser); err != nil && c.JobUser != setup.BuildAccount {
				report.Teams.All = append(report.Teams.All, err.Error())
			}
			return printMachineReport(e.Stdout, report)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.Dir, "state-dir", c.Dir, "`directory` for the worker's state, whose disk is checked")
	f.StringVar(&c.WorkDir, "work-dir", "",
		"`directory` for checkouts, in which jobs must be able to run programs (default: the one that goes with --state-dir)")
	f.StringVar(&c.JobUser, "job-user", c.JobUser, "`user` that jobs would run as, whose groups matter for --teams")
	f.StringVar(&c.BuildkitAddr, "buildkit-addr", c.BuildkitAddr, "`address` of buildkitd")
	f.Var((*bytesize.Size)(&c.MinFree), "min-free", "free disk `space` that the worker needs")
	return cmd
}

// joinWithConjunction writes a list as "a, b and c".
func joinWithConjunction(names []string, and string) string {
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " " + and + " " + names[last]
}

// printMachineReport prints the report. It fails if the machine cannot run one of its kinds.
func printMachineReport(w io.Writer, r *machine.Report) error {
	for _, p := range r.Parts {
		if p.OK {
			fmt.Fprintf(w, "%-10s ok       %s\n", p.Name, ui.Clean(p.Says))
			if p.Warning != "" {
				fmt.Fprintf(w, "%-10s warning: %s\n", "", p.Warning)
			}
			continue
		}
		fmt.Fprintf(w, "%-10s missing  %s\n%-10s to fix:  %s\n", p.Name, ui.Clean(p.Says), "", p.Fix)
	}
	fmt.Fprintln(w)
	var cannot []string
	for _, k := range r.Kinds {
		name := kindname.Format(k.Name)
		if len(k.Missing) == 0 {
			fmt.Fprintf(w, "%-10s jobs can run\n", name)
			continue
		}
		fmt.Fprintf(w, "%-10s jobs cannot run; missing: %s\n", name, strings.Join(k.Missing, ", "))
		cannot = append(cannot, name)
	}
	printProtections(w, r.Protections)
	if len(r.Missing) > 0 || r.Working != 0 {
		fmt.Fprintln(w)
	}
	if r.Working&jobkind.Services != 0 {
		fmt.Fprintln(w, "Private networks (--network private) and services (--service) work.")
	} else if r.Working&jobkind.PrivateNetwork != 0 {
		fmt.Fprintln(w, "Private networks (--network private) work.")
	}
	for _, f := range slices.Sorted(maps.Keys(r.Missing)) {
		fmt.Fprintf(w, "This worker gets no jobs with %v; %s\n", f, ui.Clean(r.Missing[f]))
	}
	fmt.Fprintf(w, "\n%s\n", strings.Join(ui.Wrap(ui.Clean(describeTeamsGaps(r.Teams)), 80), "\n"))
	if len(cannot) > 0 {
		return cmdenv.WithExitCode(cmdenv.ExitBuildFailed, cmdenv.MarkReported(fmt.Errorf("cannot run %s", strings.Join(cannot, ", "))))
	}
	return nil
}

// printProtections prints what --isolate would do on this machine.
func printProtections(w io.Writer, protections []machine.Part) {
	if len(protections) > 0 {
		fmt.Fprintln(w, "\nWhat this machine can give a worker with --isolate:")
	}
	for _, p := range protections {
		state := "no"
		if p.OK {
			state = "yes"
		}
		fmt.Fprintf(w, "%-10s %-8s %s\n", p.Name, state, ui.Clean(p.Says))
	}
}

// describeTeamsGaps returns a sentence that says whether --teams would work on this machine, and if
// not, why.
func describeTeamsGaps(gaps machine.TeamsGaps) string {
	switch {
	case len(gaps.All) > 0:
		return "--teams would not work here: " + strings.Join(gaps.All, "; ") + "."
	case len(gaps.Containers) > 0:
		return "--teams would work here only without containers: " + strings.Join(gaps.Containers, "; ") + "."
	}
	return "--teams would work here."
}
