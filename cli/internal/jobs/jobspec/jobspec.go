// Package jobspec describes a job's spec to people: `weir job show` and the job's web page show the same rows.
// It leaves out the values of variables, which may be tokens.
package jobspec

import (
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// Describe returns everything that a job was submitted with. A row without a title continues the one before.
func Describe(s *pb.JobSpec) []kinds.Row {
	if s == nil {
		return nil
	}
	var d description
	d.addKind(s)
	d.addFiles(s)
	d.addScheduling(s)
	d.addLimits(s)
	d.addIf(s.Pull, "base images", "resolved again")
	d.addIf(s.Platform != "", "platform", s.Platform)
	d.addIf(s.ShmBytes != 0, "/dev/shm", ui.Size(s.ShmBytes))
	d.addIf(s.CancelOnDisconnect, "cancelled", "when its submitter disconnects")
	d.addIf(s.Streams && s.Terminal == nil, "streams", "its client's input and output")
	d.addIf(s.Terminal != nil, "streams", "its client's terminal")
	d.addIf(s.AllowShell, "shell", "allowed while it runs")
	d.addLines("secrets", strings.Join(s.Sealed.GetIds(), " "))
	return d.rows
}

type description struct{ rows []kinds.Row }

// addLines adds a row for each text that is not empty. A narrow display may cut them.
func (d *description) addLines(title string, texts ...string) {
	for _, text := range texts {
		if text != "" {
			d.rows = append(d.rows, kinds.Row{Title: title, Text: text})
			title = ""
		}
	}
}

// addIf adds a row that is never cut.
func (d *description) addIf(applies bool, title, text string) {
	if applies {
		d.rows = append(d.rows, kinds.Row{Title: title, Text: text, Whole: true})
	}
}

func (d *description) addKind(s *pb.JobSpec) {
	k := kinds.Of(s)
	if k == nil {
		return
	}
	for _, r := range k.Show(s) {
		if r.Text != "" {
			d.rows = append(d.rows, r)
		}
	}
	if k.Command == nil {
		return
	}
	cmd := k.Command(s)
	d.addLines("prepare", strings.Split(strings.TrimSpace(s.Prepare), "\n")...)
	d.addLines("command", ui.CommandLine(cmd.GetArgv()))
	d.addNames("variables", cmd.GetEnv())
	d.addIf(len(s.SecretEnv) > 0, "secret variables", strings.Join(s.SecretEnv, " "))
	d.addNames("CI variables", s.CiRun.GetVariables())
	d.addIf(cmd.GetDir() != "", "directory", cmd.GetDir())
}

func (d *description) addNames(title string, variables []*pb.EnvVar) {
	var names []string
	for _, v := range variables {
		names = append(names, v.Name)
	}
	d.addIf(len(names) > 0, title, strings.Join(names, " "))
}

// addFiles adds the rows about a job's source, inputs, caches and artifacts.
func (d *description) addFiles(s *pb.JobSpec) {
	d.addLines("repository", kinds.HideLogins(s.Git.GetUrl()))
	d.addLines("commits", strings.Join(s.Git.GetCommits(), " "))
	d.addIf(s.Git.GetNoHistory(), "history", "not needed")
	d.addIf(s.Git.GetNoSubmodules(), "submodules", "left out")
	d.addIf(s.Git.GetCredentialsSecret() != "", "credentials", "the job's own")
	d.addIf(s.Upload != "", "source", fmt.Sprintf("uploaded directory %.12s", s.Upload))
	d.addIf(s.Workspace.GetFollowsEdits(), "edits", "followed while it ran, so the source is only what it began with")
	d.addIf(s.Workspace != nil, "workspace", fmt.Sprintf("%.12s, command %d", s.Workspace.GetId(), s.Workspace.GetCommand()))
	d.addIf(len(s.Inputs) > 0, "inputs", "the artifacts of job "+joinNumbers(s.Inputs, ", "))
	d.addLines("caches", s.Caches...)
	d.addIf(s.OnlyReadsCaches, "", "the job only reads them")
	d.addIf(s.CacheKey != "", "cache key", s.CacheKey)
	d.addLines("patterns", s.Artifacts...)
	d.addIf(s.RequireArtifacts, "", "the job fails if one of them matches nothing")
	d.addIf(s.KeepFailedMs != 0, "keep failed", ui.Short(time.Duration(s.KeepFailedMs)*time.Millisecond))
	d.addIf(s.Reopens != 0, "looks into", fmt.Sprintf("job %d", s.Reopens))
}

func (d *description) addScheduling(s *pb.JobSpec) {
	d.addIf(s.Workspace == nil && jobkind.CacheHint(s) != "", "cache hint", jobkind.CacheHint(s))
	d.addIf(s.Urgent, "urgent", "yes")
	d.addIf(s.Priority != 0, "priority", fmt.Sprintf("%d among its client's jobs", s.Priority))
	d.addIf(s.Slots > 1, "slots", fmt.Sprintf("%d of one worker", s.Slots))
	var labels []string
	for _, l := range s.Labels {
		labels = append(labels, l.Name+"="+l.Value)
	}
	d.addLines("labels", labels...)
	d.addIf(s.Concurrency != nil, "concurrency",
		fmt.Sprintf("at most %d at once with key %s", s.Concurrency.GetMost(), s.Concurrency.GetKey()))
	d.addIf(s.AtMostOnce, "retried", "never: it runs at most once")
	d.addIf(len(s.RetryExitCodes) > 0, "retried", "after exit codes "+joinNumbers(s.RetryExitCodes, " "))
}

func (d *description) addLimits(s *pb.JobSpec) {
	d.addIf(s.WaitLimitMs != 0, "wait limit", ui.Short(time.Duration(s.WaitLimitMs)*time.Millisecond))
	d.addIf(s.TimeLimitMs != 0, "time limit", ui.Short(time.Duration(s.TimeLimitMs)*time.Millisecond))
	d.addIf(s.LogLimitBytes != 0, "log limit", ui.Size(s.LogLimitBytes))
	var limits []string
	if n := s.Limits.GetCpuMillis(); n > 0 {
		limits = append(limits, fmt.Sprintf("%g processors", float64(n)/1000))
	}
	if n := s.Limits.GetMemoryBytes(); n > 0 {
		limits = append(limits, ui.Size(n)+" of memory")
	}
	if n := s.Limits.GetPids(); n > 0 {
		limits = append(limits, fmt.Sprintf("%d processes", n))
	}
	d.addIf(len(limits) > 0, "limits", strings.Join(limits, ", "))
}

func joinNumbers[N int32 | uint64](numbers []N, separator string) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", separator)
}
