package cli

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// workspaceOptions say how a command uses the directory that a worker keeps for the working tree.
type workspaceOptions struct {
	fresh, noWriteBack bool

	state *upload.Workspace // nil: it cannot be remembered
}

// addToSpec names the workspace in the spec of a job that is about to be submitted.
func (o *workspaceOptions) addToSpec(ctx context.Context, e *env, spec *pb.JobSpec, files *fileOptions) {
	upload.RemoveOldBackups()
	o.state = upload.FindWorkspace(files.tree.top)
	pool := fmt.Sprint(files.pool.Name, " ", files.pool.CreatedMs) // another cluster may have the same name
	request, isAnother, err := o.state.BeginCommand(ctx, pool, spec.GetSandbox())
	if err != nil {
		e.printStatus("warning: each command starts with an empty workspace, since weir cannot remember it: %v", err)
		o.state, request = nil, &pb.Workspace{Id: upload.NewWorkspaceID(), Command: 1}
	} else if isAnother && !o.fresh {
		e.printStatus("this starts an empty workspace, since each pool, --image and --user has its own")
	}
	request.Fresh, request.WriteBack, spec.Workspace = o.fresh, !o.noWriteBack, request
}

// collectResults brings back what a job has left for the user: its changes and its artifacts. job is nil unless it has
// finished. It returns the error that weir exits with, which is result unless something new has failed.
func (o *workspaceOptions) collectResults(ctx context.Context, e *env, cl *client.Client, files *fileOptions, run *attachedJob, job *pb.Job, result error) error {
	// If the state cannot be written, the next command warns more than it needs to.
	request := run.request.Spec.Workspace
	if o.state != nil && !run.hasStarted.Load() {
		_ = o.state.UndoCommand(context.WithoutCancel(ctx), request)
	}
	isSettled := job != nil && job.Artifacts == nil
	if run.releaseMark != nil {
		defer func() { run.releaseMark(isSettled) }()
	}
	if job == nil || !run.hasStarted.Load() {
		return result
	}
	var applied *upload.Applied
	var entries []bundle.Entry
	var err error
	if job.Artifacts != nil {
		applied, entries, err = files.writeBack(ctx, e, cl, job.Id)
		isSettled = hasExited(job) && err == nil
	}
	if err != nil {
		applied, result = nil, fmt.Errorf("bring back the changes of job %d: %w; weir job download %[1]d has them in %[3]s", job.Id, err, layers.ChangedFiles)
	}
	if attempts := job.Attempts; o.state != nil && len(attempts) > 0 {
		_ = o.state.EndCommand(context.WithoutCancel(ctx), request, attempts[len(attempts)-1].Worker, applied)
	}
	// An artifact that git does not ignore has come back already.
	isInTree := files.download.String() == filepath.Join(files.tree.top, filepath.FromSlash(files.tree.jobDir))
	isChange := map[string]bool{}
	for _, entry := range entries {
		isChange[entry.Name] = applied != nil && isInTree && entry.Type != bundle.Dir
	}
	files.download.options.Only = func(name string) bool {
		return !strings.HasPrefix(name+"/", layers.ChangesDir+"/") && !isChange[path.Join(layers.ChangedFiles, files.tree.jobDir, name)]
	}
	if job.Artifacts != nil && !slices.ContainsFunc(entries, func(entry bundle.Entry) bool { return files.download.options.Only(entry.Name) }) {
		return result
	}
	return files.downloadResult(ctx, e, cl, job, result)
}

// hasExited reports whether a job's command has ended by itself.
func hasExited(job *pb.Job) bool {
	kind := job.Outcome.GetKind()
	return kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED
}

// writeBack applies the changes among a job's artifacts, and returns the entries of all. applied is nil if there are no changes.
func (o *fileOptions) writeBack(ctx context.Context, e *env, cl *client.Client, job uint64) (applied *upload.Applied, entries []bundle.Entry, err error) {
	err = runTransfer(ctx, "it was interrupted; each file is either complete or as it was", func(ctx context.Context) error {
		reader, err := cl.OpenArtifacts(ctx, job)
		if err == nil {
			entries, err = reader.Entries(ctx)
		}
		if err == nil && slices.ContainsFunc(entries, func(entry bundle.Entry) bool { return entry.Name == layers.ChangeList }) {
			applied, err = o.sent.WriteBack(ctx, job, reader, o.sent.ChooseNewestTime(ctx))
			e.printApplied(applied)
		}
		return err
	})
	return applied, entries, err
}

func (e *env) printApplied(a *upload.Applied) {
	var parts []string
	for i, names := range [][]string{a.Changed, slices.Concat(a.Made, a.MadeDirs), a.Deleted} {
		if len(names) > 0 {
			parts = append(parts, []string{"changed ", "made ", "deleted "}[i]+listNames(names))
		}
	}
	if a.BackupDir != "" {
		parts = append(parts, describeBackups(a.BackupDir))
	}
	if names := a.ListBackdated(); len(names) > 0 {
		parts = append(parts, "if you have run make here meanwhile, touch the sources, but no generated file, among those dated before your later edits: "+listNames(names))
	}
	if len(parts) > 0 {
		e.printStatus("%s", strings.Join(parts, "; "))
	}
	e.printSkipped(a.Skipped)
}
