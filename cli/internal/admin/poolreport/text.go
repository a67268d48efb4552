package poolreport

import (
	"cmp"

	"github.com/weirbuild/weir/cli/internal/ui"
)

const textWidth = 80

// Print shows the report in a terminal.
func (r Report) Print(t *ui.Table) {
	printParagraphs(t, "Pool "+r.Pool+": "+r.DescribePeriod())
	printParagraphs(t, r.ListCaveats()...)
	if r.Jobs == 0 {
		return
	}
	printParagraphs(t, r.DescribeLoad(), r.DescribeFullPool())
	for _, table := range []Table{r.ClientTable(), r.HourTable(), r.TimeTable(), r.MemoryTable(), r.FlakyTable()} {
		printTable(t, table)
	}
	if len(r.Repeats) > 0 {
		printTable(t, r.RepeatTable())
	}
	printTable(t, r.WorkerTable())
	if len(r.Workers) == 0 {
		return
	}
	t.Line("")
	findings := r.ListWorkerFindings()
	if len(findings) == 0 {
		findings = []string{r.DescribeEqualWorkers()}
	}
	printParagraphs(t, findings...)
}

func printTable(t *ui.Table, table Table) {
	t.Line("")
	t.Line("%s:", table.Title)
	if len(table.Rows) == 0 {
		printParagraphs(t, table.Empty)
		return
	}
	// Fit the columns even if the output is a pipe. The text is for people; scripts read the JSON.
	for _, line := range ui.FitColumns(table.Columns, table.Rows, cmp.Or(t.Width(), textWidth)) {
		t.Line("%s", line)
	}
	printParagraphs(t, table.DescribeOmitted(), table.Note)
}

// printParagraphs wraps and prints paragraphs, and skips empty ones.
func printParagraphs(t *ui.Table, paragraphs ...string) {
	for _, text := range paragraphs {
		if text == "" {
			continue
		}
		for _, line := range ui.Wrap(text, textWidth) {
			t.Line("%s", line)
		}
	}
}
