//go:build linux

package docker_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

const (
	sharingLine  = "Sharing another job's checkout of "
	checkoutLine = "Checking out "
)

func TestBuildKitBatches(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	b, daemon := buildkitFixture(t)
	withDaemon := func(test func(*fixture, *dockertest.BuildKit)) func(*fixture) {
		return func(b *fixture) { test(b, daemon) }
	}
	b.runWithOwnExecutors(subtests{
		"matrix": withDaemon(testMatrixOfOneCommit), "commits": testBatchesOfCommitsInTurn, "apart": testJobsThatShareNothing,
		"first job ends": testBatchWithoutItsFirstJob, "killed sender": withDaemon(testBatchWithKilledSender),
		"repeat": testRepeatLeavesBatch, "engine down": withDaemon(testBatchWaitsForEngine),
		"copy in use": withDaemon(testSharedContextInUse),
	})
}

// batchJob is a job that runs beside others.
type batchJob struct {
	task   executor.Task
	image  string // that it pushes
	log    *watchedLog
	cancel context.CancelCauseFunc

	done    chan struct{}
	outcome *pb.Outcome
	err     error
}

func (b *fixture) newBatchJob(git *pb.GitContext, job *pb.DockerJob) *batchJob {
	j := &batchJob{task: b.task(git, job), log: &watchedLog{want: rand.Text()}, done: make(chan struct{})}
	j.image = fmt.Sprint("app/batch:", j.task.Lease)
	job.Push = b.registry.host + "/" + j.image
	return j
}

func (b *fixture) startJob(j *batchJob) {
	ctx, cancel := context.WithCancelCause(b.Context())
	j.cancel = cancel
	go func() {
		defer close(j.done)
		j.outcome, j.err = b.executor.Run(ctx, j.task, j.log)
	}()
	b.Cleanup(func() { <-j.done })
}

// holdFirstJob starts a job, and holds it before its checkout until release is called.
func (b *fixture) holdFirstJob(j *batchJob) (release func()) {
	held, released := make(chan struct{}), make(chan struct{})
	j.log.want = checkoutLine
	j.log.then = func() {
		close(held)
		select {
		case <-released:
		case <-b.Context().Done():
		}
	}
	b.startJob(j)
	testenv.Receive(b, held)
	return func() { close(released) }
}

// gatherBatch starts jobs, and returns once all are in one batch. The first makes its checkout after release.
func (b *fixture) gatherBatch(jobs ...*batchJob) (release func()) {
	release = b.holdFirstJob(jobs[0])
	for _, j := range jobs[1:] {
		b.startJob(j)
	}
	b.waitUntil("the jobs to join", func() bool { return b.executor.CountBatchMembers() == len(jobs) })
	return release
}

// awaitEnd checks how a job ends, and returns its log.
func (b *fixture) awaitEnd(j *batchJob, want pb.OutcomeKind) string {
	b.Helper()
	<-j.done
	if j.err != nil || j.outcome.GetKind() != want {
		b.Fatalf("the job has ended as %v, %v; want %v\n%s", j.outcome, j.err, want, j.log.text.String())
	}
	return j.log.text.String()
}

// awaitImage checks that a job succeeds with these files below /app, and returns its log.
func (b *fixture) awaitImage(j *batchJob, want map[string]string) string {
	b.Helper()
	log := b.awaitEnd(j, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	if got := b.readImageDir(j.image, "app/"); !maps.Equal(got, want) {
		b.Errorf("pushed is %q, want %q\n%s", got, want, log)
	}
	return log
}

// listCacheRecords returns what buildkitd says about its cache.
func listCacheRecords(b *fixture, d *dockertest.BuildKit) string {
	output, err := exec.Command(filepath.Join(d.Bin, "buildctl"), "--addr", d.Addr, "du", "--verbose").Output()
	testenv.Must(b, err)
	return string(output)
}

const sharedCopy = "local source for weir-"

// removeSharedContexts runs the executor's pruning until buildkitd has no shared context.
func (b *fixture) removeSharedContexts(d *dockertest.BuildKit) {
	ctx, stop := context.WithCancel(b.Context())
	var pruning sync.WaitGroup
	defer pruning.Wait()
	defer stop()
	pruning.Go(func() { b.executor.RemoveSharedContexts(ctx) })
	b.waitUntil("the shared contexts to be pruned", func() bool {
		return !strings.Contains(strings.ReplaceAll(listCacheRecords(b, d), "# "+sharedCopy, ""), sharedCopy)
	})
}

func testMatrixOfOneCommit(b *fixture, d *dockertest.BuildKit) {
	// The comment looks like the description of a shared context, but the step's result must not be pruned.
	const dockerfile = "FROM busybox\nARG VARIANT\nCOPY app /app\nRUN --mount=type=secret,id=token " +
		"echo -n $VARIANT $(cat /run/secrets/token | wc -c) >/app/variant; [ $VARIANT != broken ] # " + sharedCopy + "AAAA\n"
	commit := b.newProject().commit(map[string]string{
		"Dockerfile": dockerfile, "Other": dockerfile, "Other.dockerignore": "app/docs\n", "app/source": "one", "app/docs": "two",
	})
	newVariant := func(path, variant string) *batchJob {
		job := pathJob(path)
		job.BuildArgs = []*pb.EnvVar{{Name: "VARIANT", Value: variant}}
		return b.newBatchJob(commit, job)
	}
	plain, secret := newVariant("Dockerfile", "plain"), newVariant("Dockerfile", "secret")
	other, broken := newVariant("Other", "other"), newVariant("Dockerfile", "broken")
	secret.task.Secrets = map[string][]byte{"token": []byte("12345678")}
	plain.task.Spec.GetDocker().CacheTo = b.registry.host + "/app:batch-cache"
	b.gatherBatch(plain, secret, other, broken)()

	logs := []string{
		b.awaitImage(plain, map[string]string{"source": "644 one", "docs": "644 two", "variant": "644 plain 0"}),
		b.awaitImage(secret, map[string]string{"source": "644 one", "docs": "644 two", "variant": "644 secret 8"}),
		b.awaitImage(other, map[string]string{"source": "644 one", "variant": "644 other 0"}),
		b.awaitEnd(broken, pb.OutcomeKind_OUTCOME_FAILED),
	}
	for i, log := range logs {
		if !strings.Contains(log, commit.Commits[0]) || strings.Contains(log, sharingLine) == (i == 0) || strings.Contains(log, checkoutLine) != (i == 0) {
			b.Errorf("the log of job %d is\n%s", i, log)
		}
	}
	_ = b.registry.digest(b, "app:batch-cache")

	// A job that is alone finds the batch's results, and its own copy is not pruned.
	alone := newVariant("Dockerfile", "plain")
	b.startJob(alone)
	b.awaitImage(alone, map[string]string{"source": "644 one", "docs": "644 two", "variant": "644 plain 0"})
	before := listCacheRecords(b, d)
	if strings.Count(before, sharedCopy) == strings.Count(before, "# "+sharedCopy) {
		b.Fatalf("buildkitd has no shared context:\n%s", before)
	}
	b.removeSharedContexts(d)
	after := listCacheRecords(b, d)
	for _, kept := range []string{"local source for context", "local source for dockerfile", "# " + sharedCopy} {
		if n := strings.Count(after, kept); n == 0 || n != strings.Count(before, kept) {
			b.Errorf("records with %q were pruned:\n%s", kept, after)
		}
	}
	again := newVariant("Dockerfile", "plain")
	b.startJob(again)
	if log := b.awaitEnd(again, pb.OutcomeKind_OUTCOME_SUCCEEDED); strings.Count(log, "---> cached") < 2 {
		b.Errorf("after the pruning, steps are not cached:\n%s", log)
	}
}

// The pruning must find a copy that is in use, or it would not look again. BuildKit lists such a copy with
// another type, which stays if a step has mounted the copy for writing.
func testSharedContextInUse(b *fixture, d *dockertest.BuildKit) {
	b.removeSharedContexts(d)
	for _, mount := range []string{"ro", "rw"} {
		dockerfile := "FROM busybox\nRUN --mount=type=bind,target=/src," + mount + " echo mounted-$((1)); sleep 1000\n"
		commit := b.newProject().commit(map[string]string{"Dockerfile": dockerfile})
		first, second := b.newBatchJob(commit, pathJob("Dockerfile")), b.newBatchJob(commit, pathJob("Dockerfile"))
		isMounted := make(chan struct{})
		second.log.want = "mounted-1\n"
		second.log.then = func() { close(isMounted) }
		b.gatherBatch(first, second)()
		testenv.Receive(b, isMounted)

		if hasFound, err := b.config.Engine.PruneSharedContexts(b.Context()); !hasFound || err != nil {
			b.Errorf("with a mount that is %s, the pruning has returned %v, %v:\n%s", mount, hasFound, err, listCacheRecords(b, d))
		}
		for _, j := range []*batchJob{first, second} {
			j.cancel(executor.ErrCancelled)
			b.awaitEnd(j, pb.OutcomeKind_OUTCOME_CANCELLED)
		}
		b.removeSharedContexts(d)
	}
}

// Commits A, B and A have sources of one size. The argument before COPY keeps the last builds from being cached.
func testBatchesOfCommitsInTurn(b *fixture) {
	p := b.newProject()
	dockerfile := "FROM busybox\nARG ROUND\nRUN echo $ROUND\nCOPY . /src/\nRUN --mount=type=cache,id=batches,target=/out,sharing=locked " + updateOutput + "\n"
	commits := map[string]*pb.GitContext{
		"aaaa": p.commit(map[string]string{"Dockerfile": dockerfile, "source": "aaaa"}),
		"bbbb": p.commit(map[string]string{"source": "bbbb"}),
	}
	for round, content := range []string{"aaaa", "bbbb", "aaaa"} {
		var jobs []*batchJob
		for range 2 {
			job := pathJob("Dockerfile")
			job.BuildArgs = []*pb.EnvVar{{Name: "ROUND", Value: fmt.Sprint(round)}}
			jobs = append(jobs, b.newBatchJob(commits[content], job))
		}
		b.gatherBatch(jobs...)()
		for _, j := range jobs {
			b.awaitImage(j, map[string]string{"file": "644 " + content})
		}
	}
}

func testJobsThatShareNothing(b *fixture) {
	const dockerfile = "FROM scratch\nCOPY source /app/\n"
	p := b.newProject()
	commit := p.commit(map[string]string{"Dockerfile": dockerfile, "source": "top", "sub/source": "sub"})
	inSubdirectory, withGit := pathJob("Dockerfile"), pathJob("Dockerfile")
	inSubdirectory.Dir = "sub"
	withGit.IncludeGit = true
	first := b.newBatchJob(commit, pathJob("Dockerfile"))
	release := b.holdFirstJob(first)
	for j, want := range map[*batchJob]string{
		b.newBatchJob(commit, inSubdirectory):                                              "sub",
		b.newBatchJob(commit, withGit):                                                     "top",
		b.newBatchJob(commit, inlineJob(dockerfile)):                                       "top",
		b.withScope("other").newBatchJob(commit, pathJob("Dockerfile")):                    "top",
		b.newBatchJob(p.commit(map[string]string{"source": "new"}), pathJob("Dockerfile")): "new",
	} {
		b.startJob(j)
		b.awaitImage(j, map[string]string{"source": "644 " + want}) // it would never end in the first job's batch
	}
	release()
	b.awaitImage(first, map[string]string{"source": "644 top"})
}

func testBatchWithoutItsFirstJob(b *fixture) {
	commit := b.newProject().commit(map[string]string{"Dockerfile": "FROM scratch\nCOPY source /app/\n", "source": "one"})
	newJob := func() *batchJob { return b.newBatchJob(commit, pathJob("Dockerfile")) }
	first, cancelled, last := newJob(), newJob(), newJob()
	release := b.gatherBatch(first, cancelled, last)
	cancelled.cancel(executor.ErrCancelled)
	b.awaitEnd(cancelled, pb.OutcomeKind_OUTCOME_CANCELLED)
	first.cancel(executor.ErrCancelled)
	release()
	b.awaitEnd(first, pb.OutcomeKind_OUTCOME_CANCELLED)
	if log := b.awaitImage(last, map[string]string{"source": "644 one"}); !strings.Contains(log, checkoutLine) {
		b.Errorf("the last job has made no checkout:\n%s", log)
	}
}

// The second job begins its build while buildkitd receives the context from the first, which is then killed.
func testBatchWithKilledSender(b *fixture, d *dockertest.BuildKit) {
	files := map[string]string{"Dockerfile": "FROM scratch\nCOPY . /src/\nCOPY source /app/\n", "source": "one"}
	for i := range 3000 {
		files[fmt.Sprint("docs/", i)] = ""
	}
	commit := b.newProject().commit(files)
	b.removeSharedContexts(d)
	sender, joiner := b.newBatchJob(commit, pathJob("Dockerfile")), b.newBatchJob(commit, pathJob("Dockerfile"))
	isSending := make(chan struct{})
	joiner.log.want = sharingLine
	joiner.log.then = func() {
		select {
		case <-isSending:
		case <-b.Context().Done():
		}
	}
	b.gatherBatch(sender, joiner)()
	b.waitUntil("the transfer to begin", func() bool {
		return strings.Contains(strings.ReplaceAll(listCacheRecords(b, d), "# "+sharedCopy, ""), sharedCopy)
	})
	close(isSending)
	b.waitUntil("the second build to begin", func() bool {
		select {
		case <-joiner.done:
			return true
		default:
			return isProcessRunning(joiner.image)
		}
	})
	sender.cancel(executor.ErrKilled)
	b.awaitImage(joiner, map[string]string{"source": "644 one"})
}

// Both jobs lose their first push. They then have new file times, from checkouts of their own.
func testRepeatLeavesBatch(b *fixture) {
	commit := b.newProject().commit(map[string]string{"Dockerfile": "FROM scratch\nCOPY source /app/\n", "sub/source": "one"})
	var jobs []*batchJob
	for range 2 {
		job := pathJob("Dockerfile")
		job.Dir = "sub"
		jobs = append(jobs, b.newBatchJob(commit, job))
	}
	endFault := b.registry.addFault(&registryFault{left: 1000, when: isManifestPush("app/batch"), status: 429, body: "slow down"})
	jobs[1].log.want = "; trying again in "
	jobs[1].log.then = endFault
	b.gatherBatch(jobs...)()
	b.awaitImage(jobs[0], map[string]string{"source": "644 one"})
	if log := b.awaitImage(jobs[1], map[string]string{"source": "644 one"}); !strings.Contains(log, sharingLine) || !strings.Contains(log, checkoutLine) {
		b.Errorf("the repeat has made no checkout:\n%s", log)
	}
}

func testBatchWaitsForEngine(b *fixture, d *dockertest.BuildKit) {
	commit := b.newProject().commit(map[string]string{"Dockerfile": "FROM scratch\nCOPY source /app/\n", "source": "one"})
	first, second := b.newBatchJob(commit, pathJob("Dockerfile")), b.newBatchJob(commit, pathJob("Dockerfile"))
	isWaiting := make(chan struct{})
	second.log.want = "; trying again in "
	second.log.then = func() { close(isWaiting) }
	release := b.gatherBatch(first, second)
	d.Stop()
	release()
	testenv.Receive(b, isWaiting)
	d.Start()
	b.awaitImage(first, map[string]string{"source": "644 one"})
	if log := b.awaitImage(second, map[string]string{"source": "644 one"}); !strings.Contains(log, checkoutLine) {
		b.Errorf("after the wait, the job has made no checkout:\n%s", log)
	}
}
