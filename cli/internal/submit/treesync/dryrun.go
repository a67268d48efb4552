package treesync

import (
	"context"
	"errors"
	"path"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/sendrule"
)

const (
	withdrawnReason = "unpushed commits have written and removed it, so it may be a secret"

	partlyReadableRemark = "; but the job can read some of its files from .git"
)

// PlanUpload returns what UploadSource would send. It asks the cluster only about the pool. If cl is
// nil or the cluster does not answer, it assumes a pool of this release without limits.
func (o *FileOptions) PlanUpload(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest) (*pb.UploadPlan, error) {
	o.isDryRun = true
	err := o.UploadSource(ctx, e, cl, req, false)
	if _, isDown := errors.AsType[*client.UnavailableError](err); isDown && cl != nil {
		e.PrintStatus("warning: the cluster does not answer, so the pool's limits are not checked")
		return o.PlanUpload(ctx, e, nil, req)
	}
	if err != nil {
		return nil, err
	}
	plan := &pb.UploadPlan{Directory: ui.DisplayName(o.sent.Dir), SecretFiles: displayNames("", o.exposed), LimitsChecked: cl != nil}
	for _, v := range req.Spec.CiRun.GetVariables() {
		plan.CiVariables = append(plan.CiVariables, ui.DisplayName(v.Name+"="+v.Value))
	}
	addPlannedFiles(plan, o.sent.Preview)
	plan.Doubtful = planDoubtful(o.sent.Preview.Selection.Doubtful)
	isReadable := o.findReadableNames()
	o.addWithheldFiles(plan, isReadable)
	for i, preview := range o.sent.Preview.Git {
		addPlannedRepository(plan, o.sent.Repositories()[i].Prefix, preview, isReadable)
	}
	for _, f := range o.sent.GitFiles() {
		plan.GitBytes += f.Size
	}
	return plan, nil
}

func addPlannedFiles(plan *pb.UploadPlan, p *upload.Preview) {
	plan.Bytes = p.Selection.Bytes
	for _, entry := range p.Selection.Entries {
		if entry.Type != bundle.Dir {
			plan.Files = append(plan.Files, &pb.PlannedFile{
				Name: ui.DisplayName(entry.Name), Bytes: entry.Size, Untracked: !p.IsTracked[entry.Name], Link: ui.DisplayName(entry.Link),
			})
		}
	}
}

// findReadableNames returns the left-out files that the job can read from .git, and their directories with a trailing slash.
func (o *FileOptions) findReadableNames() map[string]bool {
	isReadable := map[string]bool{}
	for i, preview := range o.sent.Preview.Git {
		for _, name := range preview.Readable {
			name = o.sent.Repositories()[i].Prefix + name
			isReadable[name] = true
			for dir := path.Dir(name); dir != "." && dir != "/"; dir = path.Dir(dir) {
				isReadable[dir+"/"] = true
			}
		}
	}
	return isReadable
}

func (o *FileOptions) addWithheldFiles(plan *pb.UploadPlan, isReadable map[string]bool) {
	withhold := func(name, reason string) {
		if info, err := o.sent.Options.StatName(name); isReadable[name] && (err != nil || !info.IsDir()) {
			return
		}
		if isReadable[name+"/"] {
			reason += partlyReadableRemark
		}
		plan.Withheld = append(plan.Withheld, &pb.WithheldFile{Name: ui.DisplayName(name), Reason: reason})
	}
	for _, name := range o.sent.Preview.Selection.Ignored {
		withhold(name, sendrule.IgnoredReason)
	}
	for _, s := range o.sent.Preview.Selection.Skipped {
		withhold(s.Name, ui.Clean(s.Reason))
	}
}

func addPlannedRepository(plan *pb.UploadPlan, prefix string, p gitexport.Preview, isReadable map[string]bool) {
	plan.Repositories = append(plan.Repositories, &pb.PlannedRepository{
		Directory: ui.DisplayName(path.Clean(prefix)), Head: p.Head, Refs: displayNames("", p.ListRefs()),
		Commits: int64(p.Commits), Shallow: p.IsShallow, OlderFiles: p.HasOlderFiles,
		EarlierObjects: int64(p.EarlierObjects), EarlierFiles: displayNames(prefix, p.EarlierFiles), StagedFiles: displayNames(prefix, p.Staged),
		ReadableFiles: displayNames(prefix, p.Readable),
	})
	for _, name := range p.Withheld {
		if !isReadable[prefix+name] { // another repository may have it
			plan.Withheld = append(plan.Withheld, &pb.WithheldFile{Name: ui.DisplayName(prefix + name), Reason: withdrawnReason, InHistory: true})
		}
	}
}

func displayNames(prefix string, names []string) (shown []string) {
	for _, name := range names {
		shown = append(shown, ui.DisplayName(prefix+name))
	}
	return shown
}
