//go:build linux

package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// This file builds an image with the docker program, which has two builders: BuildKit, and the older classic builder.
// p.buildkit says that BuildKit is available, and usesBuildKit that a request gets it. A request gets the classic
// builder in two cases:
//
//   - BuildKit is not available.
//   - The job asks to squash its image into one layer, and docker reaches BuildKit through the buildx plugin, which
//     cannot squash.
//
// The classic builder silently gets some Dockerfiles and options wrong. In the first case such a job fails, or gets
// a warning if the harm is not certain. In the second, BuildKit builds it without squashing, and the log says so.

// Build implements Engine.
func (p *Program) Build(ctx context.Context, r Request, out io.Writer) error {
	if err := checkExportable(r); err != nil {
		return err
	}
	if err := p.buildImage(ctx, r, out); err != nil || r.StageFile == "" {
		return err
	}
	return p.exportStage(ctx, r, out)
}

// buildImage builds with the builder that usesBuildKit chooses. If the job cannot have a correct squashed image,
// and BuildKit is available, it builds without squashing instead.
func (p *Program) buildImage(ctx context.Context, r Request, out io.Writer) (err error) {
	// need is the reason why the classic builder must not build the request, as a phrase for a message; "": none.
	// If BuildKit is available to take over, a mere doubt counts as a reason.
	need := ""
	if !p.usesBuildKit(r) {
		if need, err = findBuildKitNeed(r, p.buildkit); err != nil {
			return err
		}
	}

	// Without a need, build as asked. With a need, fail if there is no BuildKit, and otherwise go on below.
	switch {
	case need == "":
		if !p.buildkit {
			if err := warnOfClassicBuilder(r, out); err != nil {
				return err
			}
		}
		err = p.buildOnce(ctx, r, out)

		// The result stands, with two exceptions: a base image has turned out to need BuildKit, or Docker could
		// not squash. Both occur only if the job asks for squashing and BuildKit is available.
		mayBuildUnsquashed := r.Job.GetSquash() && p.buildkit
		if errors.Is(err, errBaseNeedsBuildKit) {
			need = err.Error()
		} else if err == nil || !mayBuildUnsquashed || !cannotSquash(err) {
			return err
		}
	case !p.buildkit:
		return jobfault.Failed("this job needs BuildKit, because %s, but this worker has only Docker's classic builder: "+
			"%s on it, or use a worker with BuildKit", need, installBuildxAdvice)
	}

	// Squashing has failed, or would take the classic builder where it is unsafe. Build with BuildKit, without squashing.
	if need != "" {
		if _, err := fmt.Fprintf(out, "This job needs BuildKit, because %s\n", need); err != nil {
			return err
		}
	}
	if _, err := fmt.Fprintln(out, "Docker cannot squash this image: the image keeps its layers"); err != nil {
		return err
	}
	r.Job = proto.CloneOf(r.Job)
	r.Job.Squash = false
	return p.buildOnce(ctx, r, out)
}

// warnOfClassicBuilder logs what the classic builder might get wrong in a request.
func warnOfClassicBuilder(r Request, log io.Writer) error {
	doubt, err := findBuildKitNeed(r, true) // true: also count what only might go wrong
	if doubt != "" {
		_, err = fmt.Fprintf(log, "Warning: Docker's classic builder may give another result than BuildKit, because %s\n", doubt)
	}
	return err
}

// checkOptions refuses options that this Docker would ignore, or cannot handle safely.
func (p *Program) checkOptions(r Request) error {
	const otherWorker = "use a worker with --docker=buildkit"
	switch {
	case r.Job.GetCacheTo() != "":
		return jobfault.Failed("this worker's engine is Docker, which cannot export a cache: %s", otherWorker)
	case len(jobkind.Platforms(r.Job)) > 1 && (!p.multiPlatform || p.buildx == ""):
		return jobfault.Failed("this worker's Docker cannot build one image for several platforms: "+
			"give it buildx and containerd's image store, or %s", otherWorker)
	case r.ShmBytes > 0 && p.usesBuildKit(r) && majorVersion(p.server) < 23:
		return jobfault.Failed("BuildKit in this worker's Docker %s ignores --shm-size: upgrade to Docker 23 or later, or %s",
			p.server, otherWorker)
	case len(r.Secrets) > 0 && p.mixesStepOutput():
		return jobfault.Failed(
			"this worker's docker mixes the output of parallel steps, so that a secret could show in the log: %s on it, or %s",
			installBuildxAdvice, otherWorker)
	case len(r.Secrets) > 0 && p.recordPolicy == recordsPermanent: // the worker cannot remove the daemon's build records
		return jobfault.Failed("this worker's Docker daemon would keep the output of steps, with any secrets in it: %s on it, or %s",
			installBuildxAdvice, otherWorker)
	}
	return nil
}

// squashErrorPattern matches Docker's messages about an image that it could build but not squash. Its
// classic builder does not support newer instructions, and some daemons cannot squash.
var squashErrorPattern = lazyregexp.New(`requires BuildKit|squash"? is only supported|error squashing image`)

// cannotSquash reports whether a build failed because Docker cannot squash its image. Docker may
// report that before it builds anything, and then the error is not a *jobfault.Failure.
func cannotSquash(err error) bool {
	failure, ok := errors.AsType[*jobfault.Failure](err)
	return squashErrorPattern.MatchString(err.Error()) && (!ok || failure.ExitCode == 0)
}

// buildOnce builds with the builder that usesBuildKit chooses, and never turns to the other one.
func (p *Program) buildOnce(ctx context.Context, r Request, out io.Writer) error {
	if err := p.checkOptions(r); err != nil {
		return err
	}

	// While another job pushes, its image has the pushed name as a temporary tag in the daemon: the name is lent.
	// A FROM with that name would get that image and not the registry's. So each base image is passed to check,
	// and the build starts again if one had a lent name.
	var found *baseImageScanner
	err := p.buildWithoutLentNames(ctx, r, out, func(ctx context.Context, check func(image string)) error {
		if err := r.guard.checkTry(); err != nil {
			return err
		}
		found = &baseImageScanner{onImage: check, guard: r.guard}
		if p.usesBuildKit(r) {
			return p.buildWithBuildKit(ctx, r, found, out)
		}
		return p.buildClassic(ctx, r, found, out)
	})
	if err == nil {
		err = p.reportBaseImages(ctx, r, found, out)
	}

	// The daemon may keep a record of the build, with the unmasked output of its steps. Remove it at once if the
	// job has secrets.
	if len(r.Secrets) == 0 {
		return err // PlanRemoval removes the build records later
	}
	return withCleanupError(err, p.removeRecords(ctx, r))
}

// buildWithBuildKit runs docker for a build with BuildKit, and records the base images in found.
func (p *Program) buildWithBuildKit(ctx context.Context, r Request, found *baseImageScanner, out io.Writer) error {
	// Give the files new times, so that make does not take an output in a cache mount for up to date.
	files, err := r.listContext()
	if err != nil {
		return err
	}
	if err := renewFileTimes(ctx, r.Context, files, p.multiPlatform || p.hasNativeDiff); err != nil {
		return err
	}

	// Run docker. n turns its progress, which is JSON or plain text, into the job's log.
	n := &outputParser{out: out, request: r, onStep: found.parseStepName}
	if !r.Pull { // otherwise BuildKit asks only registries
		n.onDownload = found.onImage
	}
	var progress io.Writer = &plainParser{to: n}
	switch {
	case p.rawjson:
		n.stepLogs = p.stepLogs
		progress = n
	case p.mixesStepOutput():
		n.out = io.Discard
		progress = io.MultiWriter(out, progress)
	}
	ok, err := p.runWithBuildConfig(ctx, r, true, progress, p.buildArguments(r)...) // true: with BuildKit
	n.flushSteps()
	n.endPulls()
	n.recordLoggedSteps()
	n.noteStartedSteps()
	logRunningSteps(ctx, out, n.listUnfinishedSteps()...)
	if err != nil || ok {
		return err
	}

	// docker has failed. "failed to solve" is how BuildKit says that the build itself has failed. Without those
	// words or a failed step, the build has no result, and may be tried again.
	_, reason, hasReason := strings.Cut(n.errorLine, "failed to solve: ")
	switch {
	case hasReason:
		return n.classifyBuildError(reason)
	case len(n.failed) > 0, strings.Contains(n.errorLine, "failed to solve"):
		return n.classifyBuildError(n.errorLine)
	}
	return &TransientError{Text: "docker ended early: " + n.errorLine}
}

// buildClassic builds with Docker's classic builder, and records the base images in found. That
// builder reports only that a pull has failed, not why.
//
// Unlike buildWithBuildKit, it gives the context's files no new times. The classic builder sees only whole seconds,
// and has no cache mounts in which make could find earlier outputs.
func (p *Program) buildClassic(ctx context.Context, r Request, found *baseImageScanner, out io.Writer) error {
	if p.classicBuilds.Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	defer p.classicBuilds.Release(1)

	// The classic builder has one cache for all clients. A job may use it only if all results in it are from the
	// job's own scope: the clients that may share caches with it.
	args := p.buildArguments(r)
	if mayUseCache, err := p.classic.admitToCache(r.CacheScope); err != nil {
		return err
	} else if !mayUseCache && !r.Job.GetNoCache() {
		args = slices.Insert(args, 1, "--no-cache")
		const why = "Docker's classic builder uses no cache here, since it has built for another client or for weir 0.6.0 or older"
		if _, err := fmt.Fprintln(out, why); err != nil {
			return err
		}
	}
	if len(r.Job.GetCacheFrom()) > 0 {
		if _, err := fmt.Fprintln(out,
			"Docker's classic builder imports no cache from a registry: "+
				"--cache-from finds only images that the daemon has"); err != nil {
			return err
		}
	}

	output, err := p.runOrFail(ctx, r, false, io.MultiWriter(out, found), args...) // false: without BuildKit
	logRunningSteps(ctx, out, found.step)
	if err == nil {
		return cmp.Or(p.checkClassicBases(ctx, found), p.checkPlatform(ctx, r))
	}
	if _, ok := errors.AsType[*jobfault.Failure](err); !ok {
		return err
	}
	if reason := output.LastLine(); found.from != "" || !disconnectPattern.MatchString(reason) {
		return classifyError(reason, found.from)
	}
	return &TransientError{Text: "docker ended early: " + output.LastLine()}
}

// errBaseNeedsBuildKit means that the classic builder may have built the image wrongly, so the
// image must not be used.
var errBaseNeedsBuildKit = errors.New("a base image has a volume or ONBUILD instructions")

// checkClassicBases checks for problems that the Dockerfile does not show: the classic builder discards a
// step's writes to a volume of its base image, and may misread that image's ONBUILD instructions. Without
// BuildKit, the image stays as docker build would make it.
func (p *Program) checkClassicBases(ctx context.Context, found *baseImageScanner) error {
	if !p.buildkit {
		return nil
	}
	for _, image := range found.local {
		output, ok, err := p.queryDocker(ctx, "image", "inspect", "--format", "{{len .Config.Volumes}} {{len .Config.OnBuild}}", "--", image.id)
		if err != nil {
			return err
		}
		if !ok || output != "0 0" {
			return errBaseNeedsBuildKit
		}
	}
	return nil
}

// disconnectPattern matches docker's message after its daemon has closed the connection without a result
// for the build. The daemon may already be up again.
var disconnectPattern = lazyregexp.New(`EOF$|did not provide an image ID$`)

// buildArguments returns docker's arguments for a request.
func (p *Program) buildArguments(r Request) []string {
	job := r.Job
	args := []string{"build", "--iidfile", p.imageFile(r), "--file", r.Dockerfile}
	isNeededLater := job.GetPush() != "" || r.DiscardCache || r.StageFile != ""
	if p.usesBuildKit(r) || job.GetPlatform() != "" || isNeededLater {
		// Tag the image only if it is needed later. An untagged image stays as the classic
		// builder's cache for later builds.
		args = append(args, "--tag", p.imageName(r))
	}
	for _, a := range r.buildArgs() {
		args = append(args, "--build-arg="+a) // as one argument, because a name may look like a flag
	}
	for _, l := range job.GetImageLabels() {
		args = append(args, "--label="+l.Name+"="+l.Value)
	}
	if p.usesBuildKit(r) {
		progress := "plain"
		if p.rawjson {
			progress = "rawjson"
		}
		args = append(append(args, "--progress", progress), r.secretFlags()...)
		// Keep the caches of different scopes apart. The build argument separates the cache mounts. The made-up host
		// separates the results of steps, since added hosts are part of a step's cache key.
		if host := r.scopeHost(); host != "" {
			args = append(args, "--build-arg", namespaceArg+"="+r.cacheNamespace(), "--add-host", host+":"+scopeAddress)
		}
	}
	if job.GetSquash() {
		args = append(args, "--squash")
	}
	if job.GetTarget() != "" {
		args = append(args, "--target", job.Target)
	}
	if platforms := jobkind.Platforms(job); len(platforms) > 0 {
		args = append(args, "--platform", strings.Join(platforms, ","))
	}
	if job.GetNoCache() {
		args = append(args, "--no-cache")
	}
	if r.Pull {
		args = append(args, "--pull")
	}
	if r.ShmBytes > 0 {
		args = append(args, "--shm-size", strconv.FormatInt(r.ShmBytes, 10))
	}
	for _, c := range job.GetCacheFrom() {
		args = append(args, "--cache-from", c)
	}
	return append(args, r.Context)
}

// usesBuildKit reports whether BuildKit builds a request. With buildx, BuildKit cannot squash.
func (p *Program) usesBuildKit(r Request) bool {
	return p.buildkit && (!r.Job.GetSquash() || p.buildx == "")
}

func (p *Program) imageFile(r Request) string { return filepath.Join(r.Scratch, "image") }

// architectures maps other names of architectures to those in images.
var architectures = map[string]string{"x86_64": "amd64", "aarch64": "arm64", "i386": "386", "armhf": "arm", "armel": "arm"}

// checkPlatform fails a build whose image is not for the job's platform. The classic builder gives an image
// the platform of its base, whatever the job asks for.
func (p *Program) checkPlatform(ctx context.Context, r Request) error {
	system, rest, ok := strings.Cut(r.Job.GetPlatform(), "/")
	if !ok {
		return nil
	}
	output, err := p.runShortOrFail(ctx, r, io.Discard, "image", "inspect", "--format", "{{.Os}}/{{.Architecture}}", p.imageName(r))
	if err != nil {
		return err
	}
	arch, _, _ := strings.Cut(rest, "/")
	if built := output.LastLine(); built != system+"/"+cmp.Or(architectures[arch], arch) {
		return jobfault.Failed("Docker's classic builder has built an image for %s instead of %s: "+
			"base the last stage on an image for that platform, or build with BuildKit", built, r.Job.GetPlatform())
	}
	return nil
}
