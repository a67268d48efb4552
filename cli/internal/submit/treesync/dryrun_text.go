package treesync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	planWidth       = 80
	maxLargestFiles = 3
	maxPlanLines    = 20 // of each list
	maxPlanTags     = 3
)

// PrintPlan prints the summary of the plan from PlanUpload. It never shortens or breaks the name of a file.
func (o *FileOptions) PrintPlan(ctx context.Context, t *ui.Table, plan *pb.UploadPlan) {
	t.Line("The job would get %s, %s.", ui.Count(len(plan.Files), "file", "files"), ui.Size(plan.Bytes))
	bySize := slices.SortedStableFunc(slices.Values(plan.Files), func(a, b *pb.PlannedFile) int { return cmp.Compare(b.Bytes, a.Bytes) })
	printList(t, "Largest:", describeFiles(bySize[:min(len(bySize), maxLargestFiles)]))
	isDoubtful := map[string]bool{}
	for _, f := range plan.Doubtful {
		isDoubtful[f.Name] = true
	}
	untracked := slices.DeleteFunc(slices.Clone(plan.Files), func(f *pb.PlannedFile) bool { return !f.Untracked || isDoubtful[f.Name] })
	printList(t, "Untracked, and sent:", describeFiles(untracked))
	if len(plan.Repositories) == 0 {
		t.Line("\nIt would get no .git.")
	} else {
		t.Line("\nIt would get %s in .git.", ui.Size(plan.GitBytes))
	}
	for _, r := range plan.Repositories {
		printRepository(t, r)
	}
	printWithheld(t, plan.Withheld)
	if len(plan.CiVariables) > 0 {
		t.Line("\nIt would get these variables of the CI run:")
	}
	for _, variable := range plan.CiVariables {
		t.Line("  %s", variable)
	}
	if len(plan.Doubtful) > 0 {
		t.Line("")
		printList(t, "A real run would stop, because these untracked files may hold secrets:", o.describeDoubtful(ctx, o.sent.Preview.Selection))
		t.Line("%s", doubtfulAdvice)
	}
}

func describeFiles(files []*pb.PlannedFile) (lines []string) {
	for _, f := range files {
		size := ui.Size(f.Bytes)
		if f.Link != "" {
			size = "link"
		}
		lines = append(lines, fmt.Sprintf("%9s  %s", size, f.Name))
	}
	return lines
}

func printRepository(t *ui.Table, r *pb.PlannedRepository) {
	if r.Directory != "." {
		t.Line("\nIn %s:", r.Directory)
	}
	history := ui.Count(int(r.Commits), "commit", "commits")
	if r.Shallow {
		history += " (shallow)"
	}
	if r.OlderFiles {
		t.Line("History: %s, with older files", history)
	} else {
		t.Line("History: %s, with only the files of tips and bases", history)
	}
	printList(t, "Refs:", describeRefs(r.Refs))
	printList(t, "Staged, and sent even if the working tree lacks them:", r.StagedFiles)
	if r.EarlierObjects > 0 {
		t.Line("Kept from earlier runs: %s, such as amended or unstaged work", ui.Count(int(r.EarlierObjects), "object", "objects"))
	}
	printList(t, "Ignored or removed, but the job can read a version from .git:", r.ReadableFiles)
}

// describeRefs only counts the tags if there are many, so that they hide no branch.
func describeRefs(refs []string) []string {
	others := slices.DeleteFunc(slices.Clone(refs), func(name string) bool { return strings.HasPrefix(name, "refs/tags/") })
	if tags := len(refs) - len(others); tags > maxPlanTags {
		return slices.Insert(others, 0, ui.Count(tags, "tag", "tags"))
	}
	return refs
}

func printWithheld(t *ui.Table, withheld []*pb.WithheldFile) {
	names := map[string][]string{}
	for _, f := range withheld {
		title := "Withheld (" + f.Reason + "):"
		if f.InHistory {
			title = "Withheld from the history (" + f.Reason + "):"
		}
		names[title] = append(names[title], f.Name)
	}
	for _, title := range slices.Sorted(maps.Keys(names)) {
		t.Line("")
		printList(t, title, names[title])
	}
}

// printList prints a title and the first lines, unless there are none.
func printList(t *ui.Table, title string, lines []string) {
	if len(lines) == 0 {
		return
	}
	t.Line("%s", strings.Join(ui.Wrap(title, planWidth), "\n"))
	for _, line := range lines[:min(len(lines), maxPlanLines)] {
		t.Line("  %s", line)
	}
	if more := len(lines) - maxPlanLines; more > 0 {
		t.Line("  and %d more; -o json=v2 lists all", more)
	}
}
