package docker

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/workerd/mask"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Program is an engine that uses Docker's daemon through the program docker.
type Program struct {
	program  string
	version  string // version of the client
	root     string // version of the daemon
	mark     string // prefix of the names of this worker's images
	buildkit bool   // the client can build with BuildKit
	buildx   string // with this plugin, from version 23 on
	rawjson  bool   // the plugin prints records, as buildctl does
	kept     *stepLogs
	records  records
	runner   *supervise.Runner
	classic  classicScope

	// pushing are locks for the names under which images are pushed, because the daemon knows only
	// one image of each name.
	pushing [64]sync.Mutex
}

var _ Engine = (*Program)(nil)

// OpenProgram finds docker, and checks that the daemon answers.
func OpenProgram(ctx context.Context, c EngineConfig) (*Program, error) {
	program, err := exec.LookPath("docker")
	if err != nil {
		return nil, fmt.Errorf("find docker: %w: install it", err)
	}
	if program, err = filepath.Abs(program); err != nil {
		return nil, fmt.Errorf("find docker: %w", err)
	}
	p := &Program{program: program, runner: c.Runner, classic: classicScope{file: scopeFile(c.Dir)}}
	versions, ok, err := p.ask(ctx, "version", "--format", "{{.Client.Version}} {{.Server.Version}}")
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("ask Docker's daemon: %s: start it, or give its address in DOCKER_HOST", versions)
	}
	var server string
	p.version, server, _ = strings.Cut(versions, " ")
	if err := p.findBuildKit(ctx); err != nil {
		return nil, err
	}
	if p.records, err = p.keepsRecords(ctx, server); err != nil {
		return nil, err
	}
	if p.kept, err = openStepLogs(c.Dir, keepStepLogs); err != nil {
		return nil, err
	}
	if p.root, _, err = p.ask(ctx, "info", "--format", "{{.DockerRootDir}}"); err != nil {
		return nil, err
	}
	return p, p.openImages(ctx, c.Dir)
}

func (p *Program) String() string {
	switch {
	case !p.buildkit:
		return "Docker " + p.version + " without BuildKit: no secrets for steps, and no cache once two clients have built here: " + needsBuildx
	case p.records == stay, p.mixes():
		return "Docker " + p.version + " with BuildKit, but not for jobs with secrets: " + needsBuildx
	}
	return "Docker " + p.version + " with BuildKit"
}

// findBuildKit finds out whether this client can build with BuildKit. Versions 19 and 20 can do it
// themselves; later ones need a plugin.
func (p *Program) findBuildKit(ctx context.Context) error {
	if m := major(p.version); m < 23 {
		p.buildkit = m >= 19 // the first versions do not say which step they turn away from
		return nil
	}
	said, ok, err := p.ask(ctx, "info", "--format", `{{range .ClientInfo.Plugins}}{{if and (eq .Name "buildx") (not .Err)}}{{.Path}}{{end}}{{end}}`)
	if err != nil || !ok || !filepath.IsAbs(said) {
		return err
	}
	p.buildkit, p.buildx = true, said
	var help strings.Builder
	_, err = p.tell(ctx, &help, "buildx", "build", "--help")
	p.rawjson = strings.Contains(help.String(), "rawjson")
	return err
}

// mixes reports whether this docker's output does not always show which step has printed a line. An
// older buildx has the same problem.
func (p *Program) mixes() bool { return p.buildx != "" && !p.rawjson }

// command returns the command line for docker. It runs buildx directly, because docker would start
// buildx twice for each build, which takes three times as much processor time.
func (p *Program) command(modern bool, args []string) []string {
	switch {
	case p.buildx != "" && args[0] == "buildx":
		return append([]string{p.buildx}, args[1:]...)
	case p.buildx != "" && args[0] == "build" && modern:
		return append([]string{p.buildx}, args...)
	}
	return append([]string{p.program}, args...)
}

// major returns the first number of a version. A version without one counts as the newest.
func major(version string) int {
	first, _, _ := strings.Cut(version, ".")
	n, err := strconv.Atoi(first)
	if err != nil {
		return math.MaxInt
	}
	return n
}

// ask runs docker and returns the last line of its output.
func (p *Program) ask(ctx context.Context, args ...string) (said string, ok bool, err error) {
	var out tail
	ok, err = p.tell(ctx, &out, args...)
	return out.last(), ok, err
}

// tell runs docker with its output going to out.
func (p *Program) tell(ctx context.Context, out io.Writer, args ...string) (ok bool, err error) {
	env := p.env("DOCKER_CONFIG="+os.Getenv("DOCKER_CONFIG"), "DOCKER_CONTEXT=default") // builds know only this context
	if p.buildx != "" {
		env = append(env, "DOCKER_BUILDKIT=0") // otherwise docker starts buildx to prune
	}
	exit, err := p.runner.Run(ctx, supervise.Command{Argv: p.command(false, args), Env: env, Dir: "/"}, out)
	return exit.Ok(), err
}

func (p *Program) env(more ...string) []string {
	env := append(basicEnv(), more...)
	for _, name := range []string{"DOCKER_HOST", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// Ask implements Engine.
func (p *Program) Ask(ctx context.Context) error {
	return answers(ctx, "Docker's daemon", func(ctx context.Context) error {
		said, ok, err := p.ask(ctx, "version", "--format", "{{.Server.Version}}")
		if err == nil && !ok {
			err = errors.New(said)
		}
		return err
	})
}

// Build implements Engine.
func (p *Program) Build(ctx context.Context, r Request, out io.Writer) error {
	if r.Job.GetCacheTo() != "" {
		return failed("this worker's engine is Docker, which cannot export a cache: use a worker with --docker=buildkit")
	}
	var err error
	if len(r.Secrets) == 0 || p.modern(r) {
		err = p.buildOnce(ctx, r, out)
		if err == nil || !r.Job.GetSquash() || !p.buildkit || !cannotSquash(err) {
			return err
		}
	} else if !p.buildkit {
		return failed("Docker's classic builder cannot give secrets to steps: use a worker with BuildKit")
	}
	if _, err := fmt.Fprintln(out, "Docker cannot squash this image: the image keeps its layers"); err != nil {
		return err
	}
	r.Job = proto.CloneOf(r.Job)
	r.Job.Squash = false
	return p.buildOnce(ctx, r, out)
}

// unsquashable matches Docker's messages about an image that it could build but not squash. Its
// classic builder does not know newer instructions, and some daemons cannot squash.
var unsquashable = regexp.MustCompile(`requires BuildKit|squash`)

// cannotSquash reports whether a build has failed for that reason. Docker may say so before it
// builds anything, and then the error is no *Failure.
func cannotSquash(err error) bool {
	failure, ok := errors.AsType[*Failure](err)
	return unsquashable.MatchString(err.Error()) && (!ok || failure.ExitCode == 0)
}

// buildOnce builds with the builder that a job needs.
func (p *Program) buildOnce(ctx context.Context, r Request, out io.Writer) error {
	switch {
	case len(r.Secrets) > 0 && p.mixes():
		return failed("this worker's docker mixes the output of parallel steps, so that a secret could show in the log: %s on it, or use a worker with --docker=buildkit", needsBuildx)
	case len(r.Secrets) > 0 && p.records == stay:
		return failed("this worker's Docker daemon would keep the output of steps, with any secrets in it: %s on it, or use a worker with --docker=buildkit", needsBuildx)
	}
	found := &bases{}
	var err error
	if p.modern(r) {
		err = p.build(ctx, r, found, out)
	} else {
		err = p.buildClassic(ctx, r, found, out)
	}
	if err == nil {
		err = p.tellBases(ctx, r, found, out)
	}
	if len(r.Secrets) == 0 {
		return err // Forget removes the records
	}
	return withLeft(err, p.forgetRecords(ctx, r))
}

// build runs docker for a build with BuildKit, and records the base images in found.
func (p *Program) build(ctx context.Context, r Request, found *bases, out io.Writer) error {
	n := &outputParser{out: out, of: r, named: found.see}
	var progress io.Writer = &plain{to: n}
	switch {
	case p.rawjson:
		n.kept, progress = p.kept, n
	case p.mixes():
		n.out, progress = io.Discard, io.MultiWriter(out, progress)
	}
	ok, err := p.start(ctx, r, true, progress, p.arguments(r)...)
	n.remember()
	if err != nil || ok {
		return err
	}
	_, reason, solved := strings.Cut(n.said, "failed to solve: ")
	switch {
	case solved:
		return n.blame(reason)
	case len(n.failed) > 0, strings.Contains(n.said, "failed to solve"):
		return n.blame(n.said)
	}
	return &Stumble{Text: "docker ended early: " + n.said}
}

// buildClassic does the same with the classic builder, which reports only that a pull has failed,
// not why.
func (p *Program) buildClassic(ctx context.Context, r Request, found *bases, out io.Writer) error {
	args := p.arguments(r)
	if alone, err := p.classic.alone(r.CacheScope); err != nil {
		return err
	} else if !alone {
		args = slices.Insert(args, 1, "--no-cache")
	}
	said, err := p.run(ctx, r, false, io.MultiWriter(out, found), args...)
	if _, ok := errors.AsType[*Failure](err); !ok {
		return err
	}
	if reason := said.last(); found.from != "" || !brokenOff.MatchString(reason) {
		return judge(reason, found.from)
	}
	return &Stumble{Text: "docker ended early: " + said.last()}
}

// brokenOff matches docker's message after its daemon has ended the connection without an answer
// about the build. The daemon may already answer again.
var brokenOff = regexp.MustCompile(`EOF$|did not provide an image ID$`)

// arguments returns docker's arguments for a request.
func (p *Program) arguments(r Request) []string {
	job := r.Job
	args := []string{"build", "--iidfile", p.imageFile(r), "--file", r.Dockerfile}
	if p.modern(r) || job.GetPush() != "" || r.Passing { // otherwise the image is a cache for later builds, which works only without a name
		args = append(args, "--tag", p.imageName(r))
	}
	if p.modern(r) {
		progress := "plain"
		if p.rawjson {
			progress = "rawjson"
		}
		args = append(append(args, "--progress", progress), r.secretFlags()...)
		if host := r.scopeHost(); host != "" {
			args = append(args, "--build-arg", namespaceArg+"="+r.namespace(), "--add-host", host+":"+scopeAddress)
		}
	}
	if job.GetSquash() {
		args = append(args, "--squash")
	}
	if job.GetTarget() != "" {
		args = append(args, "--target", job.Target)
	}
	if job.GetPlatform() != "" {
		args = append(args, "--platform", job.Platform)
	}
	for _, a := range r.buildArgs() {
		args = append(args, "--build-arg", a)
	}
	for _, c := range job.GetCacheFrom() {
		args = append(args, "--cache-from", c)
	}
	return append(args, r.Context)
}

// modern reports whether BuildKit builds a request. It cannot squash with buildx.
func (p *Program) modern(r Request) bool {
	return p.buildkit && (!r.Job.GetSquash() || p.buildx == "")
}

func (p *Program) imageFile(r Request) string { return filepath.Join(r.Scratch, "image") }

// run runs docker with the build's own configuration. It writes the output to out, and returns the
// end of it.
func (p *Program) run(ctx context.Context, r Request, modern bool, out io.Writer, args ...string) (said *tail, err error) {
	said = &tail{}
	heard := mask.New(said, r.Hide...) // a value that is cut here would not be recognised later
	ok, err := p.start(ctx, r, modern, io.MultiWriter(out, heard), args...)
	_ = heard.Flush() // said accepts everything
	if err != nil || ok {
		return said, err
	}
	return said, &Failure{Text: oneLine(said.last())}
}

// start runs docker with the build's own configuration, and reports whether it has succeeded.
func (p *Program) start(ctx context.Context, r Request, modern bool, out io.Writer, args ...string) (ok bool, err error) {
	engine := "DOCKER_BUILDKIT=0"
	if modern {
		engine = "DOCKER_BUILDKIT=1"
	}
	exit, err := p.runner.Run(ctx, supervise.Command{Argv: p.command(modern, args),
		Env: p.env(append(r.passedEnv(), engine, "HOME="+r.Scratch, "DOCKER_CONFIG="+r.ConfigDir())...), Dir: r.Scratch, Grace: r.Grace, Kill: r.Kill}, out)
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return exit.Ok(), err
}

var pushedDigest = regexp.MustCompile(`digest: (sha256:[0-9a-f]{64}) `)

// Push implements Engine.
func (p *Program) Push(ctx context.Context, r Request, out io.Writer) (string, error) {
	to := r.Job.GetPush()
	if r.Pushing != nil {
		r.Pushing()
	}
	if !r.Told[to] { // otherwise this is not the first try
		if _, err := fmt.Fprintf(out, "Pushing %s\n", to); err != nil {
			return "", err
		}
		r.Told[to] = true
	}
	lock := p.lockFor(to)
	lock.Lock()
	defer lock.Unlock()
	if _, err := p.run(ctx, r, false, out, "tag", p.imageName(r), to); err != nil {
		return "", err
	}
	said, err := p.run(ctx, r, false, out, "push", to)
	// The image still has its own name, so this one can go.
	_, _ = p.run(context.WithoutCancel(ctx), r, false, io.Discard, "rmi", "--no-prune", to)
	if _, ok := errors.AsType[*Failure](err); ok {
		return "", judge("push "+to+": "+said.last(), to)
	}
	if err != nil {
		return "", err
	}
	m := pushedDigest.FindSubmatch(*said)
	if m == nil {
		return "", fmt.Errorf("read docker's output of the push: it has no digest: %s", said.last())
	}
	return string(m[1]), nil
}

// lockFor returns the lock for an image's name. Other names may share it.
func (p *Program) lockFor(name string) *sync.Mutex {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // never fails
	return &p.pushing[h.Sum32()%uint32(len(p.pushing))]
}
