package treesync

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// FileOptions say which files go into a job, come out of it, and are kept for the next one.
type FileOptions struct {
	Upload           string
	Inputs           []string
	Artifacts        []string
	RequireArtifacts bool
	Caches           []string
	CacheKey         string
	Download         Destination
	Tree             *WorkingTree // of weir run; nil for weir submit
	Quiet            bool         // say only what is unusual
	Includes         []string
	IncludeGit       bool
	PrefersGit       bool // the job gets .git if that can be sent
	ForWorkspace     bool
	sent             *upload.Result // nil: nothing was uploaded
	pool             *pb.Pool       // of the upload
}

// CheckFlags refuses flags that contradict each other, and directories that cannot work.
func (o *FileOptions) CheckFlags(f *pflag.FlagSet, detach bool) error {
	for _, name := range []string{"upload", "download"} {
		if f.Changed(name) && f.Lookup(name).Value.String() == "" {
			return cmdenv.UsageError("--%s needs a directory, but its value is empty", name)
		}
	}
	switch {
	case f.Changed("download") && detach:
		return cmdenv.UsageError("--download has no effect with --detach: use `weir job wait` and `weir job download` later")
	case f.Changed("download") && len(o.Artifacts) == 0:
		return cmdenv.UsageError("--download needs --artifact: say which files to keep")
	case o.Upload == "" && len(o.Includes) > 0:
		return cmdenv.UsageError("--include needs --upload: a checkout has no ignored files")
	case o.Upload == "":
		return nil
	}
	for _, text := range o.listIncludes() {
		if err := bundle.CheckPattern(text); err != nil {
			return cmdenv.UsageError("--include: %w", err)
		}
	}
	info, err := os.Stat(o.Upload)
	if err != nil {
		return cmdenv.UsageError("--upload: %w", err)
	}
	if !info.IsDir() {
		return cmdenv.UsageError("--upload %s: it is not a directory", o.Upload)
	}
	return nil
}

// AddToSpec completes a spec that has its kind and repository. It finds mistakes before a long upload.
func (o *FileOptions) AddToSpec(e *cmdenv.Env, spec *pb.JobSpec) (err error) {
	spec.Artifacts, spec.RequireArtifacts, spec.Caches = o.Artifacts, o.RequireArtifacts, o.Caches
	spec.CacheKey = o.CacheKey
	if spec.Inputs, err = jobview.ParseIDs(o.Inputs); err != nil {
		return cmdenv.UsageError("--input: %w", err)
	}
	if o.Tree != nil {
		if err := o.Tree.placeJob(spec); err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(o.Caches, func(name string) bool { return strings.ContainsAny(name, "$*?,") }); i >= 0 {
		return cmdenv.UsageError("--cache %q: give one directory for each --cache, without variables or wildcards; ~/ stands for the job's home", o.Caches[i])
	}
	if err := checkExpandedHome(e, spec); err != nil {
		return err
	}
	if runtime.GOOS == "windows" {
		if err := adaptWindowsPaths(e, spec); err != nil {
			return err
		}
	}
	check := kinds.CheckFiles
	if o.Upload != "" {
		spec.Upload, check = bundle.Digest(&pb.Manifest{}), kinds.Check // until UploadSource knows the real one
	}
	if err := check(spec); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	return nil
}

// ChooseDestination settles where the artifacts go, if anywhere, and checks the place before the build.
func (o *FileOptions) ChooseDestination(detach bool) error {
	if o.Tree != nil && o.Download.Dir == "" {
		o.Download = Destination{Dir: filepath.FromSlash(o.Tree.jobDir), Within: o.Tree.Top}
	}
	if detach || len(o.Artifacts) == 0 || o.Download.Dir == "" {
		o.Download = Destination{}
		return nil
	}
	return o.Download.Check()
}

// checkExpandedHome notices a ~ that the caller's shell has replaced with the caller's own home.
func checkExpandedHome(e *cmdenv.Env, spec *pb.JobSpec) error {
	home, err := os.UserHomeDir()
	if err != nil || kinds.Of(spec).OwnCaches != "" {
		return nil
	}
	home = filepath.ToSlash(filepath.Clean(home))
	for _, name := range spec.Caches {
		switch rest, inHome := strings.CutPrefix(name, home+"/"); {
		case !inHome:
		case spec.GetSandbox() == nil:
			return cmdenv.UsageError("--cache %q is in your own home, probably because your shell has expanded ~: for the job's home, write --cache %s", name, ui.CommandLine([]string{"~/" + rest}))
		case home != "/root": // most images have that home too
			e.PrintStatus("warning: --cache %q is in your own home, probably because your shell has expanded ~: for the job's home, write --cache %s", name, ui.CommandLine([]string{"~/" + rest}))
		}
	}
	return nil
}

// WarnOfFailedInputs says which inputs come from builds that have not succeeded. The submit reports
// any other trouble with them.
func WarnOfFailedInputs(ctx context.Context, e *cmdenv.Env, cl *client.Client, inputs []uint64) {
	for _, id := range inputs {
		job, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
		if err == nil && job.Artifacts != nil && job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			e.PrintStatus("warning: --input %d: that job has not succeeded, so its artifacts may be incomplete", id)
		}
	}
}

// DownloadResult downloads the artifacts of a finished job, if the user has asked for that. It
// returns the command's error, which is the build's if that has failed.
func (o *FileOptions) DownloadResult(ctx context.Context, e *cmdenv.Env, cl *client.Client, job *pb.Job, result error) error {
	if o.Download.Dir == "" || job == nil {
		return result
	}
	if job.Artifacts == nil {
		if job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
			e.PrintStatus("job %d has no artifacts, so nothing was downloaded", job.Id)
		}
		return result
	}
	if o.Tree != nil {
		only := o.Download.options.Only
		o.Download.sent = o.sent
		o.Download.options = o.sent.GuardDownload(o.Download.String(), o.ForWorkspace)
		o.Download.options.Only = only
	}
	if o.Upload != "" {
		o.Download.uploaded, _ = upload.ResolveDir(o.Upload) // if it is gone, it cannot have the cache
	}
	err := DownloadArtifacts(ctx, e, cl, job.Id, o.Download, nil)
	if err == nil {
		return result
	}
	e.PrintStatus("%s", cmdenv.ErrorMessage(err))
	if !errors.Is(err, errBadNames) {
		e.PrintStatus("to try again, run: %s", ui.CommandLine([]string{"weir", "job", "download", jobview.FormatID(job.Id), o.Download.String()}))
	}
	if result != nil {
		return result
	}
	if e.CI != nil {
		e.CI.Cause = cmdenv.ErrorMessage(err)
	}
	return cmdenv.WithExitCode(cmdenv.ExitCode(err), cmdenv.MarkReported(err))
}

// adaptWindowsPaths deals with the paths of a job that was typed on Windows, and may run anywhere.
func adaptWindowsPaths(e *cmdenv.Env, spec *pb.JobSpec) error {
	toSlash := func(name *string) { *name = strings.ReplaceAll(*name, `\`, "/") }
	switch kind := spec.Kind.(type) {
	case *pb.JobSpec_Command:
		toSlash(&kind.Command.Dir)
	case *pb.JobSpec_Sandbox:
		toSlash(&kind.Sandbox.Command.Dir)
	case *pb.JobSpec_Docker:
		toSlash(&kind.Docker.Dir)
		if file, ok := kind.Docker.Dockerfile.(*pb.DockerJob_Path); ok {
			toSlash(&file.Path)
		}
	}
	for _, text := range spec.Artifacts {
		if err := bundle.CheckWindowsPattern(text); err != nil {
			return cmdenv.UsageError("--artifact: %w", err)
		}
		if strings.Contains(text, `\`) {
			e.PrintStatus("warning: --artifact %q: %s", text, bundle.SlashAdvice)
		}
	}
	for _, name := range spec.Caches {
		if err := bundle.CheckWindowsCache(name); err != nil {
			return cmdenv.UsageError("--cache %q %w", name, err)
		}
	}
	return nil
}
