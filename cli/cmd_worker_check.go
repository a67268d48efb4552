package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/engines"
	"github.com/weirbuild/weir/workerd/machine"
)

func newWorkerCheck(e *env) *cobra.Command {
	c := machine.Config{Dir: usualStateDir(), BuildkitAddr: engines.DefaultBuildkitAddr, MinFree: workerd.Default().MinFree}
	var names []string
	for _, k := range machine.Kinds() {
		names = append(names, k.Name)
	}
	cmd := &cobra.Command{
		Use:   "check [KIND...]",
		Short: "Check which kinds of job this machine can run",
		Long: "Check which kinds of job this machine can run as a worker (" + joinWithConjunction(names, "and") + "), and " +
			"say how to fix what is missing. weir tries each part for real, as the current user, and leaves nothing behind.\n\n" +
			"Exit codes:\n" +
			"  0  the machine can run the named kinds, or all kinds if none is named\n" +
			"  1  it cannot run some of them\n" +
			"  2  there is no such kind",
		Example: "  weir worker check\n" +
			"  weir worker check sandbox obuilder --state-dir /srv/weir",
		RunE: func(cmd *cobra.Command, kinds []string) error {
			report, err := machine.Check(cmd.Context(), c)
			if err != nil {
				return err
			}
			return printMachineReport(e.stdout, report, kinds)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.Dir, "state-dir", c.Dir, "`directory` for the worker's state, whose disk is checked")
	f.StringVar(&c.BuildkitAddr, "buildkit-addr", c.BuildkitAddr, "`address` of buildkitd")
	f.Var((*bytesize.Size)(&c.MinFree), "min-free", "free disk `space` that the worker needs")
	return cmd
}

// joinWithConjunction writes a list as "a, b and c".
func joinWithConjunction(names []string, and string) string {
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " " + and + " " + names[last]
}

// printMachineReport prints the report. It fails if the machine cannot run one of the kinds that
// the user asked for.
func printMachineReport(w io.Writer, r *machine.Report, asked []string) error {
	var known []string
	for _, k := range r.Kinds {
		known = append(known, k.Name)
	}
	for _, name := range asked {
		if !slices.Contains(known, name) {
			return usageError("unknown kind of job %q: use %s", name, joinWithConjunction(known, "or"))
		}
	}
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
		if len(k.Missing) == 0 {
			fmt.Fprintf(w, "%-10s jobs can run\n", k.Name)
			continue
		}
		fmt.Fprintf(w, "%-10s jobs cannot run; missing: %s\n", k.Name, strings.Join(k.Missing, ", "))
		if len(asked) == 0 || slices.Contains(asked, k.Name) {
			cannot = append(cannot, k.Name)
		}
	}
	printProtections(w, r.Protections)
	if len(r.Missing) > 0 {
		fmt.Fprintln(w)
	}
	for _, f := range slices.Sorted(maps.Keys(r.Missing)) {
		fmt.Fprintf(w, "This worker gets no jobs with %v; %s\n", f, ui.Clean(r.Missing[f]))
	}
	if len(cannot) > 0 {
		return &codedError{exitBuildFailed, &quietError{fmt.Errorf("cannot run %s", strings.Join(cannot, ", "))}}
	}
	return nil
}

// printProtections prints what --isolate would do on this machine.
func printProtections(w io.Writer, protections []machine.Part) {
	if len(protections) > 0 {
		fmt.Fprintln(w, "\nWith --isolate:")
	}
	for _, p := range protections {
		state := "off"
		if p.OK {
			state = "on"
		}
		fmt.Fprintf(w, "%-10s %-8s %s\n", p.Name, state, ui.Clean(p.Says))
	}
}
