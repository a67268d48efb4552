package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// showAbout prints what a job says about itself. A link stays whole, so that it can be opened.
func showAbout(t *ui.Table, a *pb.JobAbout) {
	showWrapped(t, "name", a.GetName())
	showWrapped(t, "ref", a.GetRef())
	if a.GetLink() != "" {
		t.Row("link", ui.Clean(a.Link))
	}
	if a.GetRerunOf() != 0 {
		t.Row("repeats", fmt.Sprintf("job %d", a.RerunOf))
	}
}

// showSpec prints a job's spec.
func showSpec(t *ui.Table, s *pb.JobSpec) {
	if s == nil {
		return
	}
	showKind(t, s)
	if s.Git != nil {
		t.Row("repository", t.Clip(s.Git.Url, 64))
		t.Row("commits", t.Clip(strings.Join(s.Git.Commits, " "), 64))
		if s.Git.NoHistory {
			t.Row("history", "not needed")
		}
		if s.Git.CredentialsSecret != "" {
			t.Row("credentials", "the job's own")
		}
	}
	showFiles(t, s)
	if hint := jobkind.CacheHint(s); hint != "" {
		t.Row("cache hint", t.Clip(hint, 64))
	}
	if s.Urgent {
		t.Row("urgent", "yes")
	}
	if s.Priority != 0 {
		t.Row("priority", fmt.Sprintf("%d among its client's jobs", s.Priority))
	}
	if s.Slots > 1 {
		t.Row("slots", fmt.Sprintf("%d of one worker", s.Slots))
	}
	for i, l := range s.Labels {
		t.Row([]string{"labels", ""}[min(i, 1)], t.Clip(l.Name+"="+l.Value, 64))
	}
	if k := s.Concurrency; k != nil {
		t.Row("concurrency", fmt.Sprintf("at most %d at once with key %s", k.Most, t.Clip(k.Key, 40)))
	}
	if len(s.RetryExitCodes) > 0 {
		t.Row("retried", "after exit codes "+strings.Trim(fmt.Sprint(s.RetryExitCodes), "[]"))
	}
	if s.WaitLimitMs != 0 {
		t.Row("wait limit", ui.Short(time.Duration(s.WaitLimitMs)*time.Millisecond))
	}
	if s.TimeLimitMs != 0 {
		t.Row("time limit", ui.Short(time.Duration(s.TimeLimitMs)*time.Millisecond))
	}
	if s.LogLimitBytes != 0 {
		t.Row("log limit", ui.Size(s.LogLimitBytes))
	}
	if l := formatLimits(s.Limits); l != "" {
		t.Row("limits", l)
	}
	if s.Pull {
		t.Row("base images", "resolved again")
	}
	if s.ShmBytes != 0 {
		t.Row("/dev/shm", ui.Size(s.ShmBytes))
	}
	if s.CancelOnDisconnect {
		t.Row("cancelled", "when its submitter disconnects")
	}
	if s.Sealed != nil {
		t.Row("secrets", t.Clip(strings.Join(s.Sealed.Ids, " "), 64))
	}
}

// showFiles shows what goes into a job, and what it keeps.
func showFiles(t *ui.Table, s *pb.JobSpec) {
	if s.Upload != "" {
		t.Row("source", fmt.Sprintf("uploaded directory %.12s", ui.Clean(s.Upload)))
	}
	if len(s.Inputs) > 0 {
		showWrapped(t, "inputs", "the artifacts of job "+strings.ReplaceAll(strings.Trim(fmt.Sprint(s.Inputs), "[]"), " ", ", "))
	}
	for i, name := range s.Caches {
		t.Row([]string{"caches", ""}[min(i, 1)], t.Clip(name, 64))
	}
	for i, pattern := range s.Artifacts {
		t.Row([]string{"patterns", ""}[min(i, 1)], t.Clip(pattern, 64))
	}
}

// formatLimits lists a job's limits of processors, memory and processes.
func formatLimits(l *pb.Limits) string {
	var said []string
	if n := l.GetCpuMillis(); n > 0 {
		said = append(said, fmt.Sprintf("%g processors", float64(n)/1000))
	}
	if n := l.GetMemoryBytes(); n > 0 {
		said = append(said, ui.Size(n)+" of memory")
	}
	if n := l.GetPids(); n > 0 {
		said = append(said, fmt.Sprintf("%d processes", n))
	}
	return strings.Join(said, ", ")
}

// showKind shows what a job does. It shows only the names of variables: their values may be
// tokens, and this text ends up in terminals and CI logs.
func showKind(t *ui.Table, s *pb.JobSpec) {
	k := kinds.Of(s)
	if k == nil {
		return
	}
	for _, r := range k.Show(s) {
		if r.Whole {
			showWrapped(t, r.Title, r.Text)
		} else {
			t.Row(r.Title, t.Clip(r.Text, 64))
		}
	}
	if k.Command == nil {
		return
	}
	cmd := k.Command(s)
	t.Row("command", t.Clip(ui.CommandLine(cmd.GetArgv()), 64))
	var names []string
	for _, v := range cmd.GetEnv() {
		names = append(names, v.Name)
	}
	showWrapped(t, "variables", strings.Join(names, " "))
	if dir := cmd.GetDir(); dir != "" {
		t.Row("directory", ui.Clean(dir))
	}
}
