package cli

import (
	"fmt"

	"github.com/weirbuild/weir/cli/internal/jobspec"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// showAbout prints what a job says about itself. A link stays whole, so that it can be opened.
func showAbout(t *ui.Table, a *pb.JobAbout) {
	ui.ShowWrapped(t, "name", a.GetName())
	ui.ShowWrapped(t, "ref", a.GetRef())
	if a.GetLink() != "" {
		t.Row("link", ui.Clean(a.Link))
	}
	if a.GetRerunOf() != 0 {
		t.Row("repeats", fmt.Sprintf("job %d", a.RerunOf))
	}
}

// showSpec prints a job's spec.
func showSpec(t *ui.Table, s *pb.JobSpec) {
	for _, r := range jobspec.Describe(s) {
		if r.Whole {
			ui.ShowWrapped(t, r.Title, r.Text)
		} else {
			t.Row(r.Title, t.Clip(r.Text, 64))
		}
	}
}
