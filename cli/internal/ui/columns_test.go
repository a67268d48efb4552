package ui

import (
	"slices"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"

	"github.com/weirbuild/weir/proto/pb"
)

func TestColumnsFitAndKeepWhatMatters(t *testing.T) {
	j := &pb.Job{
		About:   &pb.JobAbout{Name: "単体テスト " + strings.Repeat("テ", 60), Ref: strings.Repeat("branch", 20)},
		Summary: &pb.JobSummary{Repository: "git@example.org:group/" + strings.Repeat("a", 40) + "/api.git", Commits: []string{"abcdef0123"}},
	}
	columns := slices.Concat([]Column{{Title: "ID"}, {Title: "WORKER", Room: 30, DropOrder: 1}, {Title: "EMPTY"}}, JobColumns)
	rows := [][]string{append([]string{"17", strings.Repeat("w", 30), ""}, JobCells(j)...), append([]string{"18", "\x1b[2J", ""}, JobCells(nil)...)}
	for width, hasWorker := range map[int]bool{60: false, 80: false, 120: true} {
		lines := FitColumns(columns, rows, width)
		text := strings.Join(lines, "\n")
		if slices.ContainsFunc(lines, func(l string) bool { return ansi.StringWidth(l) > width }) || strings.Contains(text, "\x1b") ||
			strings.Contains(text, "WORKER") != hasWorker || strings.Contains(text, "EMPTY") ||
			!strings.Contains(text, "/api@abcdef0") || !strings.Contains(text, "単体テスト") {
			t.Errorf("in %d columns:\n%s", width, text)
		}
	}
	if text := strings.Join(FitColumns(columns, rows, 0), "\n"); strings.Contains(text, "…") || !strings.Contains(text, "EMPTY") {
		t.Errorf("through a pipe:\n%s", text)
	}
}

func TestMostlyEmptySourceLeavesRoomForRefs(t *testing.T) {
	const ref, command = "feature/new-cart", "sh -c 'make -j8 all && make check'"
	rows := [][]string{{"acme/storefront@4f2c1ab", "main", command}, {"", ref, command}, {"", ref, command}}
	if text := strings.Join(FitColumns(JobColumns, rows, 52), "\n"); !strings.Contains(text, ref) || !strings.Contains(text, "4f2c1ab") {
		t.Errorf("in 52 columns:\n%s", text)
	}
}
