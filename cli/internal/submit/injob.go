package submit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// This file has weir exec --job and weir shell JOB. If the job is the user's own and still runs, the command
// joins it as a second process. Otherwise the job is reopened: a new job with its settings runs the command.
// The new job starts in the old job's directory if the worker has kept that (--keep-failed), and else from its
// source. A shared job is another client's job that the user may see.

// runInJob runs argv as a second process in a running job. If the job has finished or belongs to
// another client, it runs argv in a new job with the same settings. An empty argv starts a shell.
func (o *ExecOptions) runInJob(c *cobra.Command, e *cmdenv.Env, idText string, argv []string) error {
	id, err := jobview.ParseID(idText)
	if err != nil {
		return err
	}
	if name := findGivenFlagExcept(c.Flags(), withFinishedJob); name != "" {
		return cmdenv.UsageError("--%s does not work in job %d, whose own settings apply: leave it out", name, id)
	}
	e.FitsTerminal = true
	cl, err := attach.NewClient(e, o.retryFor)
	if err != nil {
		return err
	}
	defer cl.Close()
	job, err := cl.Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: id})
	switch {
	case err != nil:
		return err
	case jobspec.CommandOf(job.Spec) == nil:
		return cmdenv.RefusedError("job %d is not a command: only jobs on the host and with --image have a shell", id)
	case o.onlyForwards && (job.State == pb.JobState_JOB_STATE_SETTLED || jobspec.IsShared(job)):
		return cmdenv.RefusedError("job %d has finished or is another client's: give a command after --, which runs in a new job like it", id)
	case job.State == pb.JobState_JOB_STATE_SETTLED, jobspec.IsShared(job):
		return o.reopenJob(c, e, cl, job, argv)
	case job.State != pb.JobState_JOB_STATE_RUNNING:
		return cmdenv.RefusedError("job %d is %s: try again when it runs or has finished (see `weir job explain %[1]d`)", id, ui.State(job))
	}
	if name := findGivenFlagExcept(c.Flags(), withRunningJob); name != "" {
		return cmdenv.UsageError("--%s does not work in job %d, which is still running: leave it out", name, id)
	}
	if o.onlyForwards {
		return attach.ForwardWithoutCommand(c.Context(), e, cl, job, o.console)
	}
	if len(argv) == 0 && job.Spec.Workspace != nil && !job.Spec.Workspace.FollowsEdits {
		e.PrintStatus("job %d has your tree as it was at its start: later edits do not reach it", id)
	}
	return attach.JoinAsGuest(c.Context(), e, cl, job, argv, o.console, findLocalTop(&o.console))
}

// findGivenFlagExcept returns the name of a flag that the user gave but that is not allowed for
// use. It returns "" if all given flags are allowed.
func findGivenFlagExcept(flags *pflag.FlagSet, use FlagUses) (found string) {
	allowed := new(Options).selectFlags(use)
	flags.Visit(func(f *pflag.Flag) {
		if allowed.Lookup(f.Name) == nil {
			found = cmp.Or(found, f.Name)
		}
	})
	return found
}

// findLocalTop returns the root of the local working tree, which --local-paths shows in place of
// the job's checkout. It returns "" without --local-paths or outside a working tree.
func findLocalTop(o *attach.Options) string {
	if !o.LocalPaths {
		return ""
	}
	tree, err := treesync.FindWorkingTree()
	if err != nil {
		return ""
	}
	return tree.Root
}

// reopenJob runs a command in a new job with the settings of old, which has finished or belongs to
// another client.
func (o *ExecOptions) reopenJob(c *cobra.Command, e *cmdenv.Env, cl *client.Client, old *pb.Job, argv []string) error {
	isShell := len(argv) == 0
	if isShell {
		argv = shellcmd.Unix()
	}
	spec := describeReopening(old, argv, e.Now())
	unpinned := jobview.PinImages(spec, func() []byte { return jobview.ReadLogStart(c.Context(), cl, old) })
	spec.AllowShell = o.allowShell
	spec.TimeLimitMs = cmp.Or(o.timeout.Milliseconds(), spec.TimeLimitMs)
	if err := o.addSecretEnv(spec); err != nil {
		return err
	}
	secrets, err := o.secrets.Read(e)
	if err == nil {
		err = o.gitLogin.addToJob(e, c.Flags(), spec, secrets)
	}
	if err != nil {
		return err
	}
	// Secrets need --allow-shell here, because a node could have changed the old job's spec or its
	// kept directory.
	if len(secrets) > 0 && !o.allowShell {
		return cmdenv.UsageError("secrets for a job that the cluster describes need --allow-shell, which trusts the nodes with them")
	}
	req := &pb.SubmitRequest{Pool: old.Pool, Spec: spec, Key: client.NewRequestKey(e.Now()), UploadDetails: old.UploadDetails,
		About: &pb.JobAbout{Name: fmt.Sprintf("a look into job %d", old.Id), Ref: old.About.GetRef()}}
	run := &attach.Job{Request: req, Secrets: secrets, SealWith: &o.secrets, Console: o.console, LocalTop: findLocalTop(&o.console)}
	if err := cmp.Or(run.ChooseStreams(e), cmdenv.CheckText(req)); err != nil {
		return err
	}
	if isShell {
		introduceShell(e, old, spec, secrets)
	}
	for _, image := range unpinned {
		e.PrintStatus("the log of job %d has no digest for %s, so this may be another image", old.Id, ui.Clean(image))
	}
	if old.Spec.Concurrency != nil && spec.Concurrency == nil {
		e.PrintStatus("jobs with the concurrency key %s may run beside yours", ui.Clean(old.Spec.Concurrency.Key))
	}
	if spec.KeptOn == "" {
		e.PrintStatus("%s", explainFreshStart(old))
	}
	if spec.KeptOn == "" && spec.Prepare != old.Spec.Prepare {
		e.PrintStatus("prepare does not run this time; `weir job show %d` has it", old.Id)
	}
	_, err = attach.Run(c.Context(), e, cl, run)
	return err
}

// describeReopening returns the spec of a new job that runs argv in the environment of the job old.
// The new job has no secrets and produces nothing for other jobs.
func describeReopening(old *pb.Job, argv []string, now time.Time) *pb.JobSpec {
	spec := proto.CloneOf(old.Spec)
	command := jobspec.CommandOf(spec)
	command.Argv = argv
	hadCI := !spec.Streams || jobkind.IsWorkspaceStep(spec)
	if hadCI && !slices.ContainsFunc(command.Env, func(v *pb.EnvVar) bool { return v.Name == "CI" }) {
		// The old job got CI=true by default. The new job has attached streams, so it does not.
		command.Env = append(command.Env, &pb.EnvVar{Name: "CI", Value: "true"})
	}
	spec.Reopens = old.Id
	spec.KeptOn = "" // the worker that still has the old job's directory; "" starts from the source
	spec.KeepFailedMs = 0
	if jobspec.KeptUntil(old).After(now) {
		spec.KeptOn = jobview.LastAttempt(old).GetWorker()
	}
	if jobkind.HasPrepareFailed(old.Outcome) || old.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT {
		// Skip the prepare step: if it failed or hung again, the user's command would never start.
		spec.Prepare = ""
	}
	spec.Sealed = nil
	spec.SecretEnv = nil
	if spec.Git != nil {
		spec.Git.CredentialsSecret = ""
	}
	if spec.CiRun != nil {
		spec.CiRun.ChecksSources = false
		spec.CiRun.ReturnsChanges = false
	}
	spec.Artifacts = nil
	spec.RequireArtifacts = false
	spec.RetryExitCodes = nil
	spec.AtMostOnce = false
	spec.Workspace = nil
	spec.Urgent = false
	spec.CancelOnDisconnect = false
	// Inspecting another client's job must not hold up that client's jobs or use their priority.
	if jobspec.IsShared(old) {
		spec.Concurrency = nil
		spec.Priority = 0
	}
	return spec
}

// introduceShell prints the command that the old job ran, and how the new shell differs from that
// job.
func introduceShell(e *cmdenv.Env, old *pb.Job, spec *pb.JobSpec, secrets map[string][]byte) {
	command := ui.Clean(ui.CommandLine(jobspec.CommandOf(old.Spec).Argv))
	if old.Outcome == nil {
		e.PrintStatus("job %d is %s; its command is:\n  %s", old.Id, ui.State(old), command)
	} else {
		e.PrintStatus("job %d %s%s; its command was:\n  %s", old.Id, ui.Outcome(old.Outcome), ui.Why(old.Outcome), command)
	}
	var flags []string
	for _, id := range old.Spec.Sealed.GetIds() {
		switch {
		case secrets[id] != nil:
		case id == old.Spec.Git.GetCredentialsSecret():
			flags = append(flags, "--git-credentials FILE")
		case slices.Contains(old.Spec.SecretEnv, id):
			flags = append(flags, "--secret-env "+ui.Clean(id))
		default:
			flags = append(flags, "--secret "+ui.Clean(id)+":FILE")
		}
	}
	if len(flags) > 0 && jobspec.IsShared(old) {
		e.PrintStatus("its secrets are not shared; pass your own with --allow-shell %s", strings.Join(flags, " "))
	} else if len(flags) > 0 {
		e.PrintStatus("its secrets are not here; pass them again with --allow-shell %s", strings.Join(flags, " "))
	}
	if spec.KeptOn == "" {
		e.PrintStatus("what you change in this shell is dropped at its end")
	}
	if limit := time.Duration(spec.TimeLimitMs) * time.Millisecond; limit > 0 {
		e.PrintStatus("the shell ends after %s; --timeout changes that", ui.Short(limit))
	}
}

// explainFreshStart says why a command does not get the files that a finished job has left.
func explainFreshStart(old *pb.Job) string {
	switch {
	case !jobspec.KeptUntil(old).IsZero():
		return fmt.Sprintf("the directory of job %d has expired: starting from its source", old.Id)
	case jobspec.IsShared(old):
		return fmt.Sprintf("starting a job of your own from the source of job %d, which client %s shares", old.Id, old.Client)
	case old.Spec.Workspace.GetFollowsEdits():
		return fmt.Sprintf("starting from the source of job %d, without later edits; what it built is in your workspace (`weir shell`)", old.Id)
	case old.Spec.Workspace != nil:
		return fmt.Sprintf("starting from the source of job %d; what it built is in your workspace (`weir shell`)", old.Id)
	}
	return fmt.Sprintf("starting from the source of job %d; --keep-failed keeps a failed job's files", old.Id)
}
