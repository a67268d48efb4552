//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// Config configures an Executor.
type Config struct {
	jobdir.Settings
	Engine    Engine
	AllowPush []string      // jobs may push to these repositories and those below them
	Grace     time.Duration // between SIGTERM and SIGKILL for the engine's program
	Outage    time.Duration // how long a job waits for the engine or a registry; 0: outage.DefaultLimit
	Metrics   *Metrics      // nil: none
	CacheKey  []byte        // a secret shared by the pool's workers that makes cache names unguessable; nil: clients can guess them

	WorkerLoginDir   string // directory of the config.json with the worker's registry logins; "": none
	AreLoginsLimited bool   // not all clients may use the worker's logins
}

// Executor runs Docker jobs.
type Executor struct {
	cfg       Config
	area      *jobdir.Area
	allowed   []string
	available availability
	tokens    tokenRouter
	secrets   sharedSecrets
	batches   *batches
	removals  chan func(context.Context) // queues work for RemoveImages

	mu           sync.Mutex
	prunedBefore time.Time // the caches of jobs that finished before this are gone
}

var _ executor.Checked = (*Executor)(nil)

// New makes the work directory and removes what an earlier worker left in it.
func New(c Config) (*Executor, error) {
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil)
	}
	c.Engine = fullDiskReporter{c.Engine}
	allowed, err := parseAllowedRepositories(c.AllowPush)
	if err != nil {
		return nil, err
	}
	area, err := jobdir.Open(c.Settings, jobdir.BuildContext)
	batches := &batches{area: area, ended: make(chan struct{}, 1), open: map[batchKey]*batch{}}
	return &Executor{cfg: c, area: area, allowed: allowed, available: availability{engine: c.Engine},
		batches: batches, removals: make(chan func(context.Context))}, err
}

// Run runs one attempt. See executor.Executor.
func (e *Executor) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	job := t.Spec.GetDocker()
	if job == nil {
		return nil, errors.New("run a Docker job: this job is of another kind")
	}
	if err := e.checkPushAllowed(append(jobkind.Pushes(job), job.GetCacheTo())...); err != nil {
		return executor.Failed("%s", err), nil
	}
	return e.area.Run(ctx, t, out, func(a *jobdir.Attempt) (*pb.Outcome, error) {
		var bases []string
		output, err := e.runJob(ctx, a, func(image string) { bases = append(bases, image) }, out)
		t.Disks.NoteUse(e.cfg.Engine.Dir())
		if failure, ok := errors.AsType[*jobfault.Failure](err); ok {
			own, _ := logins.Of(t.Secrets) // if the job's logins are invalid, the failure already says so
			text := addLoginAdvice(err, failure, own, chooseLoginPrecedence(t), e.explainWithheldLogins(job))
			return nil, &jobfault.Failure{Text: text, ExitCode: failure.ExitCode}
		} else if err != nil {
			return nil, err
		}
		e.available.recordUsedImages(slices.Concat(bases, jobkind.Pushes(job)))
		return executor.Succeeded(output, bases), nil
	})
}

// runJob builds the job's image, pushes it if the job asks for that, and returns the names and
// digests of the pushed image.
func (e *Executor) runJob(ctx context.Context, a *jobdir.Attempt, based func(string), out io.Writer) (string, error) {
	t := a.Task
	job := withoutRevealingArgs(a.Task.Spec.GetDocker(), out)
	if job.GetPlatform() == "" && t.DefaultPlatform != "" {
		job = proto.CloneOf(job)
		job.Platform = t.DefaultPlatform
	}
	contents := jobdir.Contents{Dir: job.GetDir(), DirTitle: "the build context (--dir)", WithoutGit: !job.GetIncludeGit()}
	source := &jobContext{Engine: e.cfg.Engine, batches: e.batches, attempt: a, contents: contents}
	defer source.releaseCheckout()
	if err := source.prepareContext(ctx, out); err != nil {
		return "", err
	}
	contextDir, err := source.findDir()
	if err != nil {
		return "", err
	}
	r := Request{
		Context:     contextDir,
		Job:         job,
		Options:     container.OptionsOf(t.Spec, t.MemoryReserved),
		Sources:     describeSources(t.Spec),
		Passed:      e.area.Passed,
		OnBaseImage: based,
		CacheScope:  e.scopeOf(t),
		Kill:        t.Kill,
		Grace:       func(cause error) time.Duration { return executor.Grace(cause, e.cfg.Grace) },
	}
	r.loginPrecedence = chooseLoginPrecedence(t)
	if t.Spec.GetAtMostOnce() {
		r.guard = &runGuard{}
	}
	if r.Scratch, err = a.Scratch("engine"); err != nil {
		return "", err
	}
	var stageExtras []string
	if t.WantsArtifacts() {
		r.StageFile = filepath.Join(r.Scratch, "stage.tar")
		r.Artifacts = t.Spec.GetArtifacts()
		r.OnStageExtras = func(names []string) { stageExtras = names }
	}
	if r.Dockerfile, err = prepareDockerfile(a, source.checkout, r.Context, job); err != nil {
		return "", err
	}
	if err := hideCacheNamespace(&r, out); err != nil {
		return "", err
	}
	if t.Files.Transfers().HasUploadTimes() {
		r.UploadTime = a.UploadTime
	}
	if source.batch == nil {
		if r.contextFiles, err = r.listContext(); err != nil {
			return "", err
		}
	}
	hide, err := e.writeSecretFiles(a, &r)
	if err != nil {
		return "", err
	}
	isolateSteps(&r)
	r.overlap = e.secrets.beginJob(r.CacheScope, r.pickStepSecrets(t.Secrets))
	defer r.overlap.endJob()
	log := mask.New(out, hide...)
	t.Progress.ReportStart()
	output, err := e.buildAndPush(ctx, source, r, log)
	if err == nil && t.WantsArtifacts() {
		t.ReportExit(executor.Succeeded(output, nil))
	}
	reportCache(t)
	// a job with artifacts may still fail, so it does not count as succeeded yet
	e.removeImage(ctx, t.Job, r, err == nil && r.StageFile == "")
	if err := log.Flush(); err != nil {
		return "", err
	}
	switch {
	case r.StageFile == "":
	case err == nil:
		err = collectArtifacts(a, t, r.StageFile, stageExtras)
	default:
		// a broken log is reported when its last line is written
		_, _ = fmt.Fprintln(out, "A Dockerfile's artifacts come from its built stage, and there is none, since the build has not succeeded")
	}
	return output, maskError(err, hide)
}

// buildAndPush builds a request, and pushes the image if the job asks for that.
func (e *Executor) buildAndPush(ctx context.Context, source *jobContext, r Request, out io.Writer) (output string, err error) {
	var begun time.Time // when the push started
	r.OnPush = func() {
		if begun.IsZero() {
			begun = time.Now()
		}
	}
	defer func() {
		if !begun.IsZero() {
			e.cfg.Metrics.observePush(begun, err)
		}
	}()
	r.BeginPull = func() func() { return phase.Begin(ctx, phase.Pulling) }
	var bases []string
	based := r.OnBaseImage
	r.Logged = map[string]bool{}
	r.OnBaseImage = func(image string) { bases = append(bases, image) }
	err = e.buildWithWorkerLogins(ctx, r, out, func() error {
		return e.retryTransient(ctx, out, r.guard, func(hasWaited bool) error {
			if hasWaited { // other builds may have left outputs that are newer than the batch's files
				source.leaveBatch()
			}
			bases = nil // a tag may have moved since the last try
			return e.tokens.buildOnEitherWay(ctx, source, r, out)
		})
	})
	if err != nil {
		return "", err
	}
	for _, image := range bases {
		based(image)
	}
	return e.pushImage(ctx, r, out)
}

// pushImage pushes the image under each of its names, and returns a line for each: REPOSITORY@DIGEST
// for a single name, otherwise REPOSITORY:TAG@DIGEST, because the names may differ only in their tags.
func (e *Executor) pushImage(ctx context.Context, r Request, out io.Writer) (string, error) {
	names := jobkind.Pushes(r.Job)
	var pushed []string
	for _, name := range names {
		digest := ""
		err := e.retryTransient(ctx, out, nil, func(bool) (err error) {
			digest, err = e.cfg.Engine.Push(ctx, r, name, out)
			return err
		})
		if err != nil {
			return "", err
		}
		if len(names) == 1 {
			name = trimTag(name)
		}
		pushed = append(pushed, name+"@"+digest)
		if _, err := fmt.Fprintf(out, "Pushed %s@%s\n", name, digest); err != nil {
			return "", err
		}
	}
	return strings.Join(pushed, "\n"), nil
}
