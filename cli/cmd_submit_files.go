package cli

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// fileOptions say which files go into a job, come out of it, and are kept for the next one.
type fileOptions struct {
	upload           string
	inputs           []string
	artifacts        []string
	requireArtifacts bool
	caches           []string
	cacheKey         string
	download         destination
	tree             *workingTree // of weir run; nil for weir submit
	quiet            bool         // say only what is unusual
	includes         []string
	includeGit       bool
	prefersGit       bool // the job gets .git if that can be sent
	forWorkspace     bool
	sent             *upload.Result // nil: nothing was uploaded
	pool             *pb.Pool       // of the upload
}

// checkFlags refuses flags that contradict each other, and directories that cannot work.
func (o *fileOptions) checkFlags(f *pflag.FlagSet, detach bool) error {
	for _, name := range []string{"upload", "download"} {
		if f.Changed(name) && f.Lookup(name).Value.String() == "" {
			return usageError("--%s needs a directory, but its value is empty", name)
		}
	}
	switch {
	case f.Changed("download") && detach:
		return usageError("--download has no effect with --detach: use `weir job wait` and `weir job download` later")
	case f.Changed("download") && len(o.artifacts) == 0:
		return usageError("--download needs --artifact: say which files to keep")
	case o.upload == "" && len(o.includes) > 0:
		return usageError("--include needs --upload: a checkout has no ignored files")
	case o.upload == "":
		return nil
	}
	for _, text := range o.listIncludes() {
		if err := bundle.CheckPattern(text); err != nil {
			return usageError("--include: %w", err)
		}
	}
	info, err := os.Stat(o.upload)
	if err != nil {
		return usageError("--upload: %w", err)
	}
	if !info.IsDir() {
		return usageError("--upload %s: it is not a directory", o.upload)
	}
	return nil
}

// addToSpec completes a spec that has its kind and repository. It finds mistakes before a long upload.
func (o *fileOptions) addToSpec(e *env, spec *pb.JobSpec) (err error) {
	spec.Artifacts, spec.RequireArtifacts, spec.Caches = o.artifacts, o.requireArtifacts, o.caches
	spec.CacheKey = o.cacheKey
	if spec.Inputs, err = parseJobIDs(o.inputs); err != nil {
		return usageError("--input: %w", err)
	}
	if o.tree != nil {
		if err := o.tree.placeJob(spec); err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(o.caches, func(name string) bool { return strings.ContainsAny(name, "$*?,") }); i >= 0 {
		return usageError("--cache %q: give one directory for each --cache, without variables or wildcards; ~/ stands for the job's home", o.caches[i])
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
	if o.upload != "" {
		spec.Upload, check = bundle.Digest(&pb.Manifest{}), kinds.Check // until uploadSource knows the real one
	}
	if err := check(spec); err != nil {
		return usageError("%w", err)
	}
	return nil
}

// chooseDestination settles where the artifacts go, if anywhere, and checks the place before the build.
func (o *fileOptions) chooseDestination(detach bool) error {
	if o.tree != nil && o.download.dir == "" {
		o.download = destination{dir: filepath.FromSlash(o.tree.jobDir), within: o.tree.top}
	}
	if detach || len(o.artifacts) == 0 || o.download.dir == "" {
		o.download = destination{}
		return nil
	}
	return o.download.check()
}

// checkExpandedHome notices a ~ that the caller's shell has replaced with the caller's own home.
func checkExpandedHome(e *env, spec *pb.JobSpec) error {
	home, err := os.UserHomeDir()
	if err != nil || kinds.Of(spec).OwnCaches != "" {
		return nil
	}
	home = filepath.ToSlash(filepath.Clean(home))
	for _, name := range spec.Caches {
		switch rest, inHome := strings.CutPrefix(name, home+"/"); {
		case !inHome:
		case spec.GetSandbox() == nil:
			return usageError("--cache %q is in your own home, probably because your shell has expanded ~: for the job's home, write --cache %s", name, ui.CommandLine([]string{"~/" + rest}))
		case home != "/root": // most images have that home too
			e.printStatus("warning: --cache %q is in your own home, probably because your shell has expanded ~: for the job's home, write --cache %s", name, ui.CommandLine([]string{"~/" + rest}))
		}
	}
	return nil
}

// warnOfFailedInputs says which inputs come from builds that have not succeeded. The submit reports
// any other trouble with them.
func warnOfFailedInputs(ctx context.Context, e *env, cl *client.Client, inputs []uint64) {
	for _, id := range inputs {
		job, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
		if err == nil && job.Artifacts != nil && job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			e.printStatus("warning: --input %d: that job has not succeeded, so its artifacts may be incomplete", id)
		}
	}
}

// downloadResult downloads the artifacts of a finished job, if the user has asked for that. It
// returns the command's error, which is the build's if that has failed.
func (o *fileOptions) downloadResult(ctx context.Context, e *env, cl *client.Client, job *pb.Job, result error) error {
	if o.download.dir == "" || job == nil {
		return result
	}
	if job.Artifacts == nil {
		if job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
			e.printStatus("job %d has no artifacts, so nothing was downloaded", job.Id)
		}
		return result
	}
	if o.tree != nil {
		only := o.download.options.Only
		o.download.options = o.sent.GuardDownload(o.download.String(), o.forWorkspace)
		o.download.options.Only = only
	}
	if o.upload != "" {
		o.download.uploaded, _ = upload.ResolveDir(o.upload) // if it is gone, it cannot have the cache
	}
	err := e.downloadArtifacts(ctx, cl, job.Id, o.download, nil)
	if err == nil {
		return result
	}
	e.printStatus("%s", errorMessage(err))
	if !errors.Is(err, errBadNames) {
		e.printStatus("to try again, run: %s", ui.CommandLine([]string{"weir", "job", "download", formatJobID(job.Id), o.download.String()}))
	}
	if result != nil {
		return result
	}
	if e.ci != nil {
		e.ci.cause = errorMessage(err)
	}
	return withExitCode(exitCode(err), markReported(err))
}

// adaptWindowsPaths deals with the paths of a job that was typed on Windows, and may run anywhere.
func adaptWindowsPaths(e *env, spec *pb.JobSpec) error {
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
			return usageError("--artifact: %w", err)
		}
		if strings.Contains(text, `\`) {
			e.printStatus("warning: --artifact %q: %s", text, bundle.SlashAdvice)
		}
	}
	for _, name := range spec.Caches {
		if err := bundle.CheckWindowsCache(name); err != nil {
			return usageError("--cache %q %w", name, err)
		}
	}
	return nil
}
