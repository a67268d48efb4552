//go:build linux

package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// DefaultBuildkitAddr is buildkitd's default address.
const DefaultBuildkitAddr = "unix:///run/buildkit/buildkitd.sock"

// BuildKit is an engine that uses buildkitd through the program buildctl.
type BuildKit struct {
	addr     string
	root     string // buildkitd's directory, if it is on this machine
	program  string
	runner   *supervise.Runner
	stepLogs *stepLogs
	history  *history // removes buildkitd's records of this worker's builds

	answerTimeout time.Duration // limit for a call that normally returns at once
}

var _ Engine = (*BuildKit)(nil)

// OpenBuildKit finds buildctl, and checks that the daemon answers.
func OpenBuildKit(ctx context.Context, c EngineConfig) (*BuildKit, error) {
	program, err := exec.LookPath("buildctl")
	if err != nil {
		return nil, misconfig.Errorf("find buildctl: %w: install BuildKit", err)
	}
	if program, err = filepath.Abs(program); err != nil {
		return nil, fmt.Errorf("find buildctl: %w", err)
	}
	b := &BuildKit{
		addr:          cmp.Or(c.BuildkitAddr, DefaultBuildkitAddr),
		root:          cmp.Or(c.BuildkitRoot, DefaultBuildkitRoot),
		program:       program,
		runner:        c.Runner,
		answerTimeout: c.answerTimeout,
	}
	if help, err := b.runBuildctl(ctx, "build", "--help"); err != nil {
		return nil, err
	} else if !strings.Contains(help, "rawjson") {
		return nil, fmt.Errorf("%s is too old to support --progress=rawjson: install BuildKit 0.13 or later", program)
	}
	if b.stepLogs, err = openStepLogs(c.Dir, maxStepLogsSize); err != nil {
		return nil, err
	}
	if _, err := b.runBuildctl(ctx, "debug", "workers"); err != nil {
		return nil, fmt.Errorf("ask buildkitd at %s: %w: start it, or give its address with --buildkit-addr", b.addr, err)
	}
	// Each build carries a mark, a tag by which the worker finds its record in buildkitd's history. All marks of
	// one worker have the same prefix.
	mark, err := workerMarkPrefix(c.Dir)
	if err != nil {
		return nil, err
	}
	b.history = &history{b, mark}
	return b, b.history.removeRecords(ctx, b.history.workerPrefix) // left by builds that were running when the worker crashed
}

// serviceName names the engine in errors.
func (b *BuildKit) serviceName() string { return "BuildKit at " + b.addr }

// Ping implements Engine.
func (b *BuildKit) Ping(ctx context.Context) error {
	return pingWithTimeout(ctx, b.serviceName(), func(ctx context.Context) error {
		_, err := b.runBuildctl(ctx, "debug", "workers")
		return err
	})
}

// Build implements Engine. It also pushes the image: a separate push could resolve base tags again,
// and push an image that was never logged.
func (b *BuildKit) Build(ctx context.Context, r Request, out io.Writer) error {
	if err := r.guard.checkTry(); err != nil {
		return err
	}
	policy, err := prepareTransfer(ctx, r)
	if err != nil {
		return err
	}
	policyFile := filepath.Join(r.Scratch, "source-policy.json")
	if err := os.WriteFile(policyFile, []byte(policy), 0o600); err != nil {
		return fmt.Errorf("write BuildKit's source policy: %w", err)
	}
	n := &outputParser{out: out, request: r, stepLogs: b.stepLogs, pushes: r.Job.GetPush() != "", onStep: func(step string) {
		if m := pinnedBase.FindStringSubmatch(step); m != nil && r.OnBaseImage != nil {
			r.OnBaseImage(m[1])
		}
	}}
	if r.Job.GetSquash() {
		if err := n.logMessage([]byte("BuildKit cannot squash images: this one keeps its layers")); err != nil {
			return err
		}
	}
	args := append(b.buildCommandLine(r), "--source-policy-file", policyFile)
	if r.Job.GetCacheTo() != "" {
		args = append(args, "--export-cache", "type=registry,mode=max,ref="+r.Job.CacheTo)
	}
	if names := jobkind.Pushes(r.Job); len(names) > 0 {
		args = append(args, "--output", `type=image,push=true,"name=`+strings.Join(names, ",")+`"`, "--metadata-file", reportFile(r))
		if slices.ContainsFunc(r.Job.BuildArgs, asksForInlineCache) {
			args = append(args, "--export-cache", "type=inline")
		}
	}
	if r.StageFile != "" {
		args = append(args, "--output", `type=tar,"dest=`+r.StageFile+`"`)
	}
	return b.runBuild(ctx, r, args, n)
}

// prepareTransfer makes a context ready to be sent to buildkitd, and returns the source policy for it. The files
// get new times, so that make in the build takes no output of an earlier build for up to date.
//
// A shared context is one checkout that several jobs build at the same time. Its files have their times already.
func prepareTransfer(ctx context.Context, r Request) (policy string, err error) {
	if r.SharedContext != "" {
		return fmt.Sprintf(sharedTransferPolicy, r.SharedContext), nil
	}
	files, err := renewContextTimes(ctx, r)
	return fmt.Sprintf(transferPolicy, digestDirectoryModes(files)), err
}

// renewContextTimes gives the files of a context new times for buildkitd, and returns the files.
func renewContextTimes(ctx context.Context, r Request) ([]contextFile, error) {
	files, err := r.listContext()
	if err != nil {
		return nil, err
	}
	// true says that buildkitd compares the contents of files whose times are whole seconds.
	return files, renewFileTimes(ctx, r.Context, files, true)
}

// asksForInlineCache reports whether a build argument is the one that buildx turns into an export.
func asksForInlineCache(a *pb.EnvVar) bool {
	isTrue, _ := strconv.ParseBool(a.GetValue())
	return a.GetName() == "BUILDKIT_INLINE_CACHE" && isTrue
}

// transferPolicy is a source policy for the transfer of a context. buildkitd keeps a copy of each context that
// it receives. For a new build, it picks one of these copies and updates it. That can go wrong in two ways.
//
// By default, buildkitd skips a file that has the same size and time as in the copy. Different files of two
// builds in one second may look so. The first rule makes buildkitd receive all files.
//
// buildkitd does not update its checksum of a directory that the copy already has, so it would reuse a COPY
// step with the directory's old mode. The second rule adds a digest of the directories' modes (%s) to the key by
// which buildkitd picks a copy.
const transferPolicy = `{"rules": [
	{"action": "CONVERT", "selector": {"identifier": "local://*"},
		"updates": {"identifier": "local://${1}", "attrs": {"local.differ": "none"}}},
	{"action": "CONVERT", "selector": {"identifier": "local://context", "constraints": [{"key": "local.sharedkeyhint", "value": "context"}]},
		"updates": {"attrs": {"local.sharedkeyhint": "weir-%s"}}}]}`

// digestDirectoryModes returns a digest of the directories whose mode is not a checkout's usual 0755.
func digestDirectoryModes(files []contextFile) string {
	var unusual strings.Builder
	for _, f := range files {
		if f.mode.IsDir() && f.mode != fs.ModeDir|0o755 {
			unusual.WriteString(stablefmt.Sprintf("%q %s\n", f.name, f.mode))
		}
	}
	return digestOf(unusual.String())
}

// PushesInBuild implements Engine.
func (b *BuildKit) PushesInBuild() bool { return true }

// reportFile is the file in which buildctl reports what it has pushed.
func reportFile(r Request) string { return filepath.Join(r.Scratch, "pushed.json") }

// Push implements Engine. Build has already pushed the image.
func (b *BuildKit) Push(_ context.Context, r Request, _ string, _ io.Writer) (string, error) {
	text, err := os.ReadFile(reportFile(r))
	var pushed struct {
		Digest string `json:"containerimage.digest"`
	}
	if err == nil {
		err = json.Unmarshal(text, &pushed)
	}
	if err == nil && pushed.Digest == "" {
		err = errors.New("it has no digest")
	}
	if err != nil {
		return "", fmt.Errorf("read buildctl's report of the push: %w", err)
	}
	return pushed.Digest, nil
}

// buildCommandLine returns the buildctl command for a request, with the job's options. Build adds the source
// policy and the outputs.
func (b *BuildKit) buildCommandLine(r Request) []string {
	args := []string{b.program, "--addr", b.addr, "build", "--progress=rawjson", "--frontend", "dockerfile.v0",
		"--local", "context=" + r.Context,
		"--local", "dockerfile=" + filepath.Dir(r.Dockerfile),
		"--opt", "filename=" + filepath.Base(r.Dockerfile)}
	if r.SharedContext != "" {
		// The source policy renames a context that several jobs share, so offer it under that name too.
		args = append(args, "--local", r.SharedContext+"="+r.Context)
	}
	if t := r.Job.GetTarget(); t != "" {
		args = append(args, "--opt", "target="+t)
	}
	if p := jobkind.Platforms(r.Job); len(p) > 0 {
		args = append(args, "--opt", "platform="+strings.Join(p, ","))
	}
	if r.Job.GetNoCache() {
		args = append(args, "--no-cache")
	}
	if r.Pull {
		args = append(args, "--opt", "image-resolve-mode=pull")
	}
	if r.ShmBytes > 0 {
		args = append(args, "--opt", "shm-size="+strconv.FormatInt(r.ShmBytes, 10))
	}
	for _, a := range r.buildArgs() {
		args = append(args, "--opt", "build-arg:"+a)
	}
	for _, l := range r.Job.GetImageLabels() {
		args = append(args, "--opt", "label:"+l.Name+"="+l.Value)
	}
	// Keep the caches of different scopes apart. The namespace separates cache mounts. The entry in /etc/hosts is
	// never used, but its name becomes part of each step's cache key.
	if host := r.scopeHost(); host != "" {
		args = append(args, "--opt", "build-arg:"+namespaceArg+"="+r.cacheNamespace(), "--opt", "add-hosts="+host+"="+scopeAddress)
	}
	if r.CgroupParent != "" {
		args = append(args, "--opt", "cgroup-parent=/"+r.CgroupParent)
	}
	args = append(args, r.secretFlags()...)
	for _, c := range r.Job.GetCacheFrom() {
		args = append(args, "--import-cache", "type=registry,ref="+c)
	}
	return args
}

// fewerCollections makes buildctl collect garbage less often. That saves a tenth of its CPU
// time when it transfers many small files, and costs about 12 MB of memory.
const fewerCollections = "GOGC=400"

// runBuild runs buildctl with args, and returns the build's error. n parses the output into the job's log.
func (b *BuildKit) runBuild(ctx context.Context, r Request, args []string, n *outputParser) (err error) {
	mark := b.history.buildMark(r)
	if len(r.Secrets) > 0 {
		// Remove the build records now, since they may show secrets. Without secrets, PlanRemoval
		// removes them later.
		defer func() { err = withCleanupError(err, b.history.removeRecords(ctx, mark)) }()
	}
	env := slices.Concat(basicEnv(), r.passedEnv(), r.tokenEnv(b.addr),
		[]string{"DOCKER_CONFIG=" + r.ConfigDir(), "HOME=" + r.Scratch, fewerCollections})
	exit, err := b.runner.Run(ctx, supervise.Command{Argv: append(args, "--opt", markOption+"="+mark), Env: env,
		Dir: r.Scratch, Grace: r.Grace, Kill: r.Kill}, n)
	n.flushSteps()
	n.endPulls()
	n.recordLoggedSteps()
	n.noteStartedSteps()
	logRunningSteps(ctx, n.out, n.listUnfinishedSteps()...)
	switch {
	case err != nil:
		return err
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case exit.Ok():
		return nil
	}
	err = n.buildError()
	if n.hasMissedSharedContext(err) {
		return errSharedTransfer
	}
	return err
}

// runBuildctl runs a short buildctl command and returns its output.
func (b *BuildKit) runBuildctl(ctx context.Context, args ...string) (string, error) {
	return b.runBuildctlWithin(ctx, b.answerTimeout, args...)
}

// runBuildctlWithin is like runBuildctl, and returns an *outage.Error after limit.
func (b *BuildKit) runBuildctlWithin(ctx context.Context, limit time.Duration, args ...string) (string, error) {
	var output strings.Builder
	var exit supervise.Exit
	err := outage.CallWithin(ctx, b.serviceName(), limit, func(ctx context.Context) (err error) {
		exit, err = b.runner.Run(ctx, supervise.Command{
			Argv: append([]string{b.program, "--addr", b.addr}, args...),
			Env:  basicEnv(),
			Dir:  "/",
		}, &output)
		return err
	})
	switch {
	case err != nil:
		return "", err
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case !exit.Ok():
		return "", fmt.Errorf("buildctl %s: %s", args[0], oneLine(output.String()))
	}
	return output.String(), nil
}

func basicEnv() []string {
	return []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"}
}

// programError prefixes buildctl's own errors, and solveError the error of a failed build. An error
// without solveError means that buildctl could not run the build at all.
const (
	programError = "error: "
	solveError   = programError + "failed to solve: "
)

// buildError returns why a build has failed. The error's type shows whether the build is to blame.
func (op *outputParser) buildError() error {
	reason, ok := strings.CutPrefix(op.errorLine, solveError)
	if !ok {
		return &TransientError{Text: "buildctl ended early: " + op.errorLine}
	}
	return op.classifyBuildError(reason)
}

// newOutputTail returns a writer that keeps the end of a program's output.
func newOutputTail() *tail.Writer { return &tail.Writer{Limit: 4096} }
