//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Program is an engine that uses Docker's daemon through the program docker.
type Program struct {
	program       string
	version       string       // version of the client
	server        string       // version of the daemon
	root          string       // the daemon's directory, or containerd's if that holds the layers
	isRootGuessed bool         // the image layers may be on another disk than root
	multiPlatform bool         // the daemon uses containerd's image store, where an image can have several platforms
	hasNativeDiff bool         // the daemon takes a layer from overlayfs as it is, without comparing file times
	mark          string       // prefix of the names of this worker's images
	buildkit      bool         // the client can build with BuildKit
	buildx        string       // path of the buildx plugin, which docker 23 and later need for BuildKit
	rawjson       bool         // buildx can print JSON progress records, as buildctl does
	stepLogs      *stepLogs    // the last log of each step, which BuildKit does not replay
	recordPolicy  recordPolicy // whether the daemon keeps records of builds, and the worker can remove them
	runner        *supervise.Runner
	classic       classicScope  // whose results are in the classic builder's cache
	answerTimeout time.Duration // limit for a call that normally returns at once

	// pushLocks guard the names under which images are pushed, because the daemon has only one image for
	// each name.
	pushLocks [64]chan struct{}
	lent      lentNames // the temporary tags of the pushes in progress
	// classicBuilds has one unit taken by each build of the classic builder, or all by Prune.
	classicBuilds *semaphore.Weighted
}

var _ Engine = (*Program)(nil)

// OpenProgram finds docker, and checks that the daemon answers.
func OpenProgram(ctx context.Context, c EngineConfig) (*Program, error) {
	program, err := exec.LookPath("docker")
	if err != nil {
		return nil, misconfig.Errorf("find docker: %w: install it", err)
	}
	if program, err = filepath.Abs(program); err != nil {
		return nil, fmt.Errorf("find docker: %w", err)
	}
	p := &Program{program: program, runner: c.Runner, classic: classicScope{file: scopeFile(c.Dir)}, answerTimeout: c.answerTimeout}
	p.classicBuilds = semaphore.NewWeighted(allClassicBuilds)
	for i := range p.pushLocks {
		p.pushLocks[i] = make(chan struct{}, 1)
	}
	versions, ok, err := p.queryDocker(ctx, "version", "--format", "{{.Client.Version}} {{.Server.Version}}")
	if err != nil {
		return nil, err
	}
	if !ok && p.isPodman(ctx) {
		return nil, misconfig.Errorf("%s is Podman, whose command line weir cannot use: "+
			"install Docker's client, and give Podman's socket in DOCKER_HOST; or use buildkitd", program)
	}
	if !ok {
		return nil, fmt.Errorf("ask Docker's daemon: %s: start it, or give its address in DOCKER_HOST", versions)
	}
	p.version, p.server, _ = strings.Cut(versions, " ")
	if err := p.findBuildKit(ctx); err != nil {
		return nil, err
	}
	if p.recordPolicy, err = p.detectRecordPolicy(ctx); err != nil {
		return nil, err
	}
	if p.stepLogs, err = openStepLogs(c.Dir, maxStepLogsSize); err != nil {
		return nil, err
	}
	storage, _, err := p.queryDocker(ctx, "info", "--format", "{{.DockerRootDir}}\t{{.DriverStatus}}\t{{.Driver}}")
	if err != nil {
		return nil, err
	}
	root, driver, _ := strings.Cut(storage, "\t")
	p.root = root
	p.multiPlatform = strings.Contains(driver, "io.containerd.snapshotter")
	p.hasNativeDiff = strings.Contains(driver, "[Native Overlay Diff true]")
	if p.multiPlatform {
		_, snapshotter, _ := strings.Cut(driver, "\t")
		p.root, p.isRootGuessed = p.findContainerdLayers(ctx, snapshotter)
	}
	return p, p.removeLeftoverImages(ctx, c.Dir)
}

// isPodman reports whether docker is really Podman. If Podman is started through a link named docker, it calls
// itself docker in its version. Its help still says podman.
func (p *Program) isPodman(ctx context.Context) bool {
	var help strings.Builder
	_, _ = p.runDocker(ctx, p.answerTimeout, &help, "version", "--help") // the next command reports a broken program
	return strings.Contains(strings.ToLower(help.String()), "podman")
}

func (p *Program) String() string {
	switch {
	case !p.buildkit:
		return "Docker " + p.server + " without BuildKit: no secrets for steps, no Dockerfiles that need BuildKit, " +
			"and no cache once two clients have built here: " + installBuildxAdvice
	case p.recordPolicy == recordsPermanent, p.mixesStepOutput():
		return "Docker " + p.server + " with BuildKit, but not for jobs with secrets: " + installBuildxAdvice
	}
	return "Docker " + p.server + " with BuildKit"
}

// findBuildKit detects whether this client can build with BuildKit. Versions 19 and 20 have it built in;
// later ones need a plugin.
func (p *Program) findBuildKit(ctx context.Context) error {
	if m := majorVersion(p.version); m < 23 {
		p.buildkit = m >= 19 // before 19, the output does not show which step a line belongs to
		return nil
	}
	output, ok, err := p.queryDocker(ctx, "info", "--format",
		`{{range .ClientInfo.Plugins}}{{if and (eq .Name "buildx") (not .Err)}}{{.Path}}{{end}}{{end}}`)
	if err == nil && !ok { // treating this as "no plugin" would send all builds to the classic builder
		err = fmt.Errorf("ask docker for its plugins: %s", output)
	}
	if err != nil || !filepath.IsAbs(output) {
		return err
	}
	p.buildkit = true
	p.buildx = output
	var help strings.Builder
	_, err = p.runDocker(ctx, p.answerTimeout, &help, "buildx", "build", "--help")
	p.rawjson = strings.Contains(help.String(), "rawjson")
	return err
}

// mixesStepOutput reports whether this docker's output does not always show which step has printed a line. An
// older buildx has the same problem.
func (p *Program) mixesStepOutput() bool { return p.buildx != "" && !p.rawjson }

// commandLine returns the command line for docker. For a build with BuildKit, it runs buildx
// directly, because docker would start buildx twice for each build, which takes three times as much CPU time.
func (p *Program) commandLine(withBuildKit bool, args []string) []string {
	switch {
	case p.buildx != "" && args[0] == "buildx":
		return append([]string{p.buildx}, args[1:]...)
	case p.buildx != "" && args[0] == "build" && withBuildKit:
		return append([]string{p.buildx}, args...)
	}
	return append([]string{p.program}, args...)
}

// majorVersion returns the first number of a version. A version without one counts as the newest.
func majorVersion(version string) int {
	first, _, _ := strings.Cut(version, ".")
	n, err := strconv.Atoi(first)
	if err != nil {
		return math.MaxInt
	}
	return n
}

// dockerService names the engine in errors.
const dockerService = "Docker's daemon"

// queryDocker runs a short docker command and returns the last line of its output.
func (p *Program) queryDocker(ctx context.Context, args ...string) (output string, ok bool, err error) {
	return p.queryDockerWithin(ctx, p.answerTimeout, args...)
}

// queryDockerWithin is queryDocker with another time limit.
func (p *Program) queryDockerWithin(ctx context.Context, limit time.Duration, args ...string) (output string, ok bool, err error) {
	out := newOutputTail()
	ok, err = p.runDocker(ctx, limit, out, args...)
	return out.LastLine(), ok, err
}

// runDocker runs docker for the worker itself, with the worker's configuration and its output going to out. It
// returns an *outage.Error after limit. A job's builds and pushes go through runWithBuildConfig instead.
func (p *Program) runDocker(ctx context.Context, limit time.Duration, out io.Writer, args ...string) (ok bool, err error) {
	// builds also use only the default Docker context
	env := p.dockerEnv("DOCKER_CONFIG="+os.Getenv("DOCKER_CONFIG"), "DOCKER_CONTEXT=default")
	if p.buildx != "" {
		env = append(env, "DOCKER_BUILDKIT=0") // otherwise docker starts buildx to prune
	}
	err = outage.CallWithin(ctx, dockerService, limit, func(ctx context.Context) error {
		exit, err := p.runner.Run(ctx, supervise.Command{Argv: p.commandLine(false, args), Env: env, Dir: "/"}, out)
		ok = exit.Ok()
		return err
	})
	return ok, err
}

func (p *Program) dockerEnv(more ...string) []string {
	env := append(basicEnv(), more...)
	for _, name := range []string{"DOCKER_HOST", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// Ping implements Engine.
func (p *Program) Ping(ctx context.Context) error {
	return pingWithTimeout(ctx, dockerService, func(ctx context.Context) error {
		output, ok, err := p.queryDocker(ctx, "version", "--format", "{{.Server.Version}}")
		if err == nil && !ok {
			err = errors.New(output)
		}
		return err
	})
}

// runOrFail runs docker with the build's own configuration, and returns a *jobfault.Failure if docker fails. It
// writes the output to out, and returns its tail.
func (p *Program) runOrFail(ctx context.Context, r Request, withBuildKit bool, out io.Writer, args ...string) (output *tail.Writer, err error) {
	output = newOutputTail()
	masked := mask.New(output, r.MaskedValues...) // masked first, because a truncated value would not be recognised later
	ok, err := p.runWithBuildConfig(ctx, r, withBuildKit, io.MultiWriter(out, masked), args...)
	_ = masked.Flush() // writes to a tail.Writer never fail
	if err != nil || ok {
		return output, err
	}
	return output, &jobfault.Failure{Text: oneLine(output.LastLine())}
}

// runShortOrFail is runOrFail for a command that neither builds nor transfers an image.
func (p *Program) runShortOrFail(ctx context.Context, r Request, out io.Writer, args ...string) (output *tail.Writer, err error) {
	err = outage.CallWithin(ctx, dockerService, p.answerTimeout, func(ctx context.Context) (err error) {
		output, err = p.runOrFail(ctx, r, false, out, args...)
		return err
	})
	return output, err
}

// runWithBuildConfig runs docker with the build's own configuration, and reports whether it has succeeded.
func (p *Program) runWithBuildConfig(ctx context.Context, r Request, withBuildKit bool, out io.Writer, args ...string) (ok bool, err error) {
	env := append(r.passedEnv(), "DOCKER_BUILDKIT=0")
	if withBuildKit { // with BuildKit the client fetches the registries' access tokens; otherwise the daemon does
		env = slices.Concat(r.passedEnv(), r.tokenEnv(os.Getenv("DOCKER_HOST")), []string{"DOCKER_BUILDKIT=1"})
	}
	const noGit = "BUILDX_GIT_INFO=false" // buildx would run git in the context, which may look like a repository with its own configuration
	exit, err := p.runner.Run(ctx, supervise.Command{
		Argv:  p.commandLine(withBuildKit, args),
		Env:   p.dockerEnv(append(env, noGit, noProvenance, "HOME="+r.Scratch, "DOCKER_CONFIG="+r.ConfigDir())...),
		Dir:   r.Scratch,
		Grace: r.Grace,
		Kill:  r.Kill,
	}, out)
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return exit.Ok(), err
}

// PushesInBuild implements Engine.
func (p *Program) PushesInBuild() bool { return false }

var pushedDigest = lazyregexp.New(`digest: (sha256:[0-9a-f]{64}) `)

// Push implements Engine.
func (p *Program) Push(ctx context.Context, r Request, to string, out io.Writer) (string, error) {
	if r.OnPush != nil {
		r.OnPush()
	}
	if !r.Logged[to] { // otherwise this is not the first try
		if _, err := fmt.Fprintf(out, "Pushing %s\n", to); err != nil {
			return "", err
		}
		r.Logged[to] = true
	}
	full := fullName(to)
	digest := ""
	err := p.withNameLocked(ctx, full, func() error {
		// Docker pushes an image only under a name that it has in the daemon. lendName adds that tag for the push,
		// and takeNameBack removes it. If the removal fails, it is tried again when a build uses the name as a base
		// image, or when the worker restarts.
		defer func() { _ = p.takeNameBack(context.WithoutCancel(ctx), r, full) }()
		err := p.lendName(ctx, r, full)
		if err == nil {
			digest, err = p.pushName(ctx, r, to, out)
		}
		return err
	})
	return digest, err
}

// pushName pushes the image that has a name in the daemon, and returns its digest.
func (p *Program) pushName(ctx context.Context, r Request, to string, out io.Writer) (string, error) {
	output, err := p.runOrFail(ctx, r, false, out, "push", to)
	if _, ok := errors.AsType[*jobfault.Failure](err); ok {
		return "", classifyPushError(output, to)
	}
	if err != nil {
		return "", err
	}
	m := pushedDigest.FindStringSubmatch(output.String())
	if m == nil {
		return "", fmt.Errorf("read docker's output of the push: it has no digest: %s", output.LastLine())
	}
	return m[1], nil
}
